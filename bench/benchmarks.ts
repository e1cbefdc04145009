import { bridgeCalls } from "./benchmarks/bridge.ts";
import { calls, hotFileObject, hotObject, objectCalls, objectStarts } from "./benchmarks/calls.ts";
import { channelRows } from "./benchmarks/channels.ts";
import { crowd, rowCrowds, textCrowd } from "./benchmarks/crowd.ts";
import { death } from "./benchmarks/death.ts";
import { deliveries, textDeliveries } from "./benchmarks/deliveries.ts";
import { effectRows } from "./benchmarks/effect.ts";
import { gatewayRows } from "./benchmarks/gateways.ts";
import { idleCluster } from "./benchmarks/idle.ts";
import { join } from "./benchmarks/join.ts";
import { joins } from "./benchmarks/joins.ts";
import { callLatency, registerLatencies } from "./benchmarks/latencies.ts";
import { lockCost, overloadedLock } from "./benchmarks/locks.ts";
import { memberMemory, nameMemory, objectMemories } from "./benchmarks/memory.ts";
import { objectMoves } from "./benchmarks/moves.ts";
import { overloads } from "./benchmarks/overload.ts";
import { postgresRows } from "./benchmarks/postgres.ts";
import { prefixes } from "./benchmarks/prefixes.ts";
import { lookups, memberLists } from "./benchmarks/reads.ts";
import { registrations } from "./benchmarks/registrations.ts";
import { serviceRows } from "./benchmarks/services.ts";
import { socketIoRows } from "./benchmarks/socket-io.ts";
import { streamRows } from "./benchmarks/streams.ts";
import {
  coldStrictPairs,
  contenders,
  strictLookups,
  strictPairs,
  strictThroughput,
} from "./benchmarks/strict.ts";
import { strictQueues } from "./benchmarks/strict-queues.ts";
import { topicRows } from "./benchmarks/topics.ts";
import type { Benchmark, Contestant } from "./contest.ts";

export const BENCHMARKS: readonly Benchmark[] = [
  ...gatewayRows,
  registrations,
  joins,
  deliveries,
  textDeliveries,
  ...topicRows,
  prefixes,
  calls,
  objectCalls,
  hotObject,
  hotFileObject,
  objectStarts,
  ...serviceRows,
  ...streamRows,
  bridgeCalls,
  ...postgresRows,
  ...overloads,
  ...socketIoRows,
  ...channelRows,
  callLatency,
  ...registerLatencies,
  crowd,
  textCrowd,
  ...rowCrowds,
  ...lookups,
  ...memberLists,
  nameMemory,
  memberMemory,
  ...objectMemories,
  join,
  death,
  idleCluster,
  // Last, when their servers have run for long enough to give out leases at once.
  strictPairs,
  coldStrictPairs,
  strictThroughput,
  strictLookups,
  lockCost,
  overloadedLock,
  contenders,
  ...strictQueues,
  ...objectMoves,
  ...effectRows,
];

export function benchmarkNamed(name: string): Benchmark {
  const found = BENCHMARKS.find((benchmark) => benchmark.name === name);
  if (found === undefined) throw new Error(`no benchmark is called ${JSON.stringify(name)}`);
  return found;
}

export function contestantsOf(benchmark: Benchmark): readonly Contestant[] {
  return [benchmark.ours, ...benchmark.references];
}
