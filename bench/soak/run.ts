// `npm run soak`: overloads three nodes, and checks that they survive and recover.
//
// Each node has its own process and default limits. A fourth subscribes to a topic, and is stopped with SIGSTOP. The nodes
// measure their capacity with all workloads running at once, then send each other a multiple of it in an open loop: calls to
// asynchronous and CPU-bound handlers with small and 100 KB messages, publishes to slow listeners and to the stopped node,
// registrations, and changes to one hot object and to 10,000 others.
//
// It fails if a node dies, a healthy one is declared down, a counter in Redis has lost an acknowledged change or has a refused
// one, a name that was kept (one in 100) is missing, or a workload was offered less than half of its rate. It also fails unless
// latencies are `NORMAL` after `RECOVERY_MS`. A slow listener is not checked: its messages have no deadline, so it still works
// through its mailbox.
import { delimiter } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { NatsServer } from "../../test/support/servers/nats-server.ts";
import { RedisServer } from "../../test/support/servers/redis-server.ts";
import { NodeProcess } from "../node-process.ts";
import type { Commands } from "./node.ts";

const USAGE = "npm run soak -- [--seconds 60] [--factor 10]";
const NODE = { program: new URL("./node.ts", import.meta.url), heapMb: 512 };
const NAMES = ["one", "two", "three"] as const;
const WARM_UP_MS = 2_000;
const CAPACITY_MS = 3_000;
const RECOVERY_MS = 5_000;
/** A latency is normal up to this multiple of the one before the load, plus this margin. */
const NORMAL = { factor: 2, marginMs: 20 } as const;
/** The time for everything but the load. After it, a node is taken to hang. */
const OVERHEAD_MS = 180_000;

type NodeReport = Awaited<ReturnType<Commands["report"]>>;
/** By workload, on the slowest node. */
type Latencies = ReadonlyMap<string, number>;

// Debian puts servers where the PATH of an ordinary user does not look.
process.env["PATH"] = [process.env["PATH"] ?? "", "/usr/sbin", "/usr/local/bin"].join(delimiter);

const problems: string[] = [];
try {
  const { factor, seconds } = readOptions();
  await using nats = await NatsServer.start();
  await using redis = await RedisServer.forObjects();
  using one = new NodeProcess<Commands>(NODE, "one", "two", nats.url, redis.url);
  using two = new NodeProcess<Commands>(NODE, "two", "three", nats.url, redis.url);
  using three = new NodeProcess<Commands>(NODE, "three", "one", nats.url, redis.url);
  using subscriber = new NodeProcess<Commands>(NODE, "subscriber", "", nats.url);
  const hung = sleep(seconds * 1_000 + OVERHEAD_MS, undefined, { ref: false }).then(() => {
    throw new Error("a node has stopped answering");
  });
  await Promise.race([soak([one, two, three], subscriber, factor, seconds), hung]);
} catch (error) {
  problems.push(error instanceof Error ? error.message : String(error));
}
console.log(problems.length === 0 ? "\nPassed." : `\nFailed:\n- ${problems.join("\n- ")}`);
process.exitCode = problems.length === 0 ? 0 : 1;

function readOptions(): { readonly factor: number; readonly seconds: number } {
  const { values } = parseArgs({
    options: { seconds: { type: "string", default: "60" }, factor: { type: "string", default: "10" } },
  });
  const positive = (flag: keyof typeof values): number => {
    const value = Number(values[flag]);
    if (value > 0 && Number.isFinite(value)) return value;
    throw new Error(`--${flag} must be a positive number, not "${values[flag]}". Usage: ${USAGE}`);
  };
  return { factor: positive("factor"), seconds: positive("seconds") };
}

async function soak(
  nodes: readonly NodeProcess<Commands>[],
  subscriber: NodeProcess<Commands>,
  factor: number,
  seconds: number,
) {
  const onAll = <T>(ask: (node: NodeProcess<Commands>) => Promise<T>): Promise<T[]> =>
    Promise.all(nodes.map(ask));
  await Promise.all([...nodes, subscriber].map(({ started }) => started));
  await subscriber.ask("subscribeOnly");
  await onAll((node) => node.ask("host"));
  await onAll((node) => node.ask("open"));
  console.log("Measuring the capacity of each workload.");
  for (const durationMs of [WARM_UP_MS, CAPACITY_MS])
    await onAll((node) => node.ask("measureCapacities", durationMs));
  const before = await measureLatencies(nodes);

  console.log(`Offering ${factor} times as much for ${seconds} s.`);
  subscriber.suspend();
  await onAll((node) => node.ask("overload", factor, seconds * 1_000));
  await sleep(RECOVERY_MS);
  const after = await measureLatencies(nodes);
  const reports = await onAll((node) => node.ask("report"));
  checkWorkloads(reports, factor, seconds);
  checkLatencies(before, after);
  checkNodes(reports);

  const kept = (await onAll((node) => node.ask("keptNames"))).flat();
  const missing = new Set((await onAll((node) => node.ask("findMissingNames", kept))).flat());
  if (missing.size > 0) problems.push(`${missing.size} acknowledged names are missing on some node`);
  // New hosts load every counter from Redis.
  await onAll((node) => node.ask("closeHost"));
  await onAll((node) => node.ask("host"));
  const wrong = (await onAll((node) => node.ask("findWrongCounters"))).flat();
  if (wrong.length > 0) problems.push(`${wrong.length} counters are wrong, for example: ${wrong[0]}`);
  console.log(
    `\n${missing.size} of ${kept.length} kept names are missing, ${wrong.length} counters are wrong.`,
  );
}

function checkWorkloads(reports: readonly NodeReport[], factor: number, seconds: number): void {
  const tallies = reports.flatMap((report) => report.tallies);
  const table: Record<string, object> = {};
  const failures: string[] = [];
  for (const name of new Set(tallies.map((tally) => tally.name))) {
    const own = tallies.filter((tally) => tally.name === name);
    const sum = (of: (tally: (typeof own)[number]) => number): number =>
      own.reduce((total, tally) => total + of(tally), 0);
    const capacity = sum((tally) => tally.capacity);
    const [offered, answered] = [sum((tally) => tally.offered), sum((tally) => tally.answered)];
    const reached = Number((offered / seconds / capacity).toFixed(1));
    if (reached < factor / 2)
      problems.push(`${name} was offered only ${reached} times its capacity: the machine is too busy`);
    table[name] = {
      "capacity/s": Math.round(capacity),
      "offered/s": Math.round(offered / seconds),
      "× capacity": reached,
      offered,
      answered,
    };
    for (const cause of new Set(own.flatMap(({ failed }) => Object.keys(failed))))
      failures.push(`${name}: ${sum(({ failed }) => failed[cause] ?? 0)} ${cause}`);
  }
  console.table(table);
  console.log(failures.join("\n"));
}

/** One workload at a time. Otherwise a quick one would only measure how many CPU-bound handlers it happened to wait for. */
async function measureLatencies(nodes: readonly NodeProcess<Commands>[]): Promise<Latencies> {
  const latencies = new Map<string, number>();
  for (const name of (await nodes[0]?.ask("listAnsweredWorkloads")) ?? []) {
    const tookMs = await Promise.all(nodes.map((node) => node.ask("measureLatency", name)));
    latencies.set(name, Math.round(Math.max(...tookMs)));
  }
  return latencies;
}

function checkLatencies(before: Latencies, after: Latencies): void {
  const table: Record<string, object> = {};
  for (const [name, beforeMs] of before) {
    const afterMs = after.get(name) ?? Number.POSITIVE_INFINITY;
    table[name] = { "latency before, ms": beforeMs, "5 s after, ms": afterMs };
    if (!Number.isFinite(beforeMs + afterMs)) problems.push(`${name} fails without load`);
    else if (afterMs > beforeMs * NORMAL.factor + NORMAL.marginMs)
      problems.push(`${name} takes ${afterMs} ms after the load, and took ${beforeMs} ms before`);
  }
  console.table(table);
}

function checkNodes(reports: readonly NodeReport[]): void {
  const table: Record<string, object> = {};
  for (const { longestStallMs, name, nodeEvents, peakHeapBytes, peakRssBytes, stats } of reports) {
    const ofHealthy = nodeEvents.filter((event) => NAMES.some((healthy) => healthy === event.name));
    table[name] = {
      "peak heap, MB": Math.round(peakHeapBytes / 1e6),
      "peak RSS, MB": Math.round(peakRssBytes / 1e6),
      "longest stall, ms": Math.round(longestStallMs),
      "healthy nodes suspected": ofHealthy.filter(({ kind }) => kind === "suspect").length,
      reconnects: stats.reconnects,
      "mailbox full": stats.messages.mailboxFull,
    };
    for (const event of ofHealthy)
      if (event.kind === "down") problems.push(`${name} declared ${event.name} down`);
    if (stats.bugs > 0) problems.push(`${name} counted ${stats.bugs} broken internal rules`);
  }
  console.table(table);
  for (const { logged, name } of reports)
    for (const [message, count] of Object.entries(logged))
      console.log(`${name} logged ${count} times: ${message}`);
}
