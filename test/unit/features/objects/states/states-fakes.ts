import type { Cluster, HostView } from "../../../../../src/features/objects/cluster.ts";
import type { HostMeta } from "../../../../../src/features/objects/host-meta.ts";
import { FULL, type HostRequest, type STATES, VALUE } from "../../../../../src/features/objects/messages.ts";
import { bitsOf } from "../../../../../src/features/objects/shards.ts";
import type { StateReply, StateRequest } from "../../../../../src/features/objects/states/protocol.ts";
import { TypeStates } from "../../../../../src/features/objects/states/states.ts";
import { makePid, type NodeId, type Pid } from "../../../../../src/kernel/ids.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import { pack, unpack } from "../../../../../src/kernel/values/msgpack.ts";
import { Failures } from "../../../../../src/runtime/calls/caller-stacks.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { failureOf } from "../cluster.ts";

export type StateChunk = Extract<HostRequest, { 0: typeof STATES }>;

export const MIB = 1_048_576;

export const nodeOf = (name: string): NodeId => `${name}@${"0".repeat(17)}` as NodeId;
export const pidOf = (name: string): Pid => makePid(nodeOf(name), 1);
export const done = (result?: unknown): StateReply => ({ kind: "done", result });

/** Waits for all pending microtasks. */
export const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

export function hostOf(
  name: string,
  fields: { [K in keyof HostMeta]?: HostMeta[K] | undefined } = {},
): HostView {
  const meta = {
    shards: bitsOf([0]),
    deployment: 0,
    isStored: true,
    isAble: true,
    hasServed: true,
    stateVersion: 1,
    ...fields,
  };
  return { name, node: nodeOf(name), pid: pidOf(name), meta } as HostView;
}

type Reply = StateReply | "no room" | Error;

/** Gives `states()` of the type "cart" hosts that reply as the test says. A host named "down" is unreachable. */
export function scriptStates(
  hosts: HostView[],
  answer: (request: StateRequest, host: string, index: number) => Reply | Promise<Reply> = () => done(),
  ownerOf: (shard: number) => Pid | undefined = () => hosts[0]?.pid,
) {
  const shells = new Shells("scripted states");
  const { clock } = shells;
  const asked: { host: string; atMs: number; timeoutMs: number | undefined; request: StateRequest }[] = [];
  const warnings: unknown[] = [];
  const logger = { warn: (...given: unknown[]) => warnings.push(given) };
  const call: Cluster["call"] = async (pid, message, { timeoutMs }) => {
    const request = unpack((message as StateChunk)[4] as Uint8Array) as StateRequest;
    const host = pid.slice(0, pid.indexOf("@"));
    const count = asked.push({ host, atMs: clock.now().monotonicMs, timeoutMs, request });
    const reply = await answer(request, host, count - 1);
    if (reply instanceof Error) throw reply;
    if (reply === "no room") return [FULL, "transferBytes", 0];
    const bytes = pack(reply);
    return [VALUE, [bytes.length, bytes]];
  };
  const cluster = {
    call,
    core: {
      clock,
      self: nodeOf("reader"),
      random: new SeededRandom("1"),
      failures: new Failures(clock, logger as never),
      message: { bytes: MIB },
      outbox: { maxBodyBytes: MIB },
      machine: { isUp: (node: NodeId) => node !== nodeOf("down") },
    },
    log: logger,
    members: { hosts: () => hosts, watch: () => () => undefined },
  } as unknown as Cluster;
  return {
    asked,
    cluster,
    shells,
    warnings,
    states: new TypeStates(cluster, "cart", ownerOf),
    outcomeOf: (promise: Promise<unknown>) => shells.until(failureOf(promise)),
    /** Returns who was asked when, as in "a@0 b@50". */
    timeline: () => asked.map(({ atMs, host }) => `${host}@${atMs}`).join(" "),
  };
}

export async function collect<T>(items: AsyncIterable<T>, into: T[] = []): Promise<T[]> {
  for await (const item of items) into.push(item);
  return into;
}
