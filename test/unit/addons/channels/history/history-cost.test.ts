import { expect, onTestFinished, test, vi } from "vitest";
import { History } from "../../../../../src/addons/channels/history/history.ts";
import type { ClusterNode } from "../../../../../src/api/cluster-node.ts";
import { partsOf } from "../../../../../src/api/running-node.ts";
import { memoryObjects, type ObjectStore, objectNamed } from "../../../../../src/index.ts";
import { exposeGauges } from "../../../../../src/kernel/telemetry/gauges.ts";
import { Value } from "../../../../../src/kernel/values/value.ts";
import { times } from "../../../../support/clusters/distant-nodes.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { feedParts, owner } from "../feed-parts.ts";

const TYPE = "rollcall.history.test";
const LOG_BYTES = 262_144;
const limits = { historyBytes: LOG_BYTES, historyMs: 600_000, historyQueueBytes: 16_777_216 };

let tags = 0;

function open(shells: Shells, node: ClusterNode, store?: ObjectStore) {
  const random = () => `t${tags++}`;
  const history = new History({ ...feedParts(node, shells.clock), name: "test", store, limits, random });
  exposeGauges(partsOf(node).core, (gauges) => history.appender.readGauges(gauges));
  const say = async (n: number, length: number) => {
    await shells.until(history.append("room", "said", JSON.stringify({ n, text: "x".repeat(length) })));
    await shells.run(10);
  };
  const fill = async () => {
    for (let n = 0; n < 70; n += 1) await say(n, 4_000);
  };
  /** Joins the room. Returns the message numbers or resets that arrive, and their cursors. */
  const join = async (since?: string) => {
    const got: unknown[] = [];
    const cursors: string[] = [];
    const push = (event: string, json: string) => {
      const { _cursor, n } = JSON.parse(json);
      got.push(n ?? event);
      cursors.push(_cursor);
    };
    const subscription = history.subscribe("room", since, { owner, push });
    await shells.until(Promise.resolve(subscription.ready));
    subscription.start();
    await shells.run(100);
    return { cursors, got, [Symbol.dispose]: subscription.leave };
  };
  return { fill, join, say };
}

/** Returns the sizes of all values that are encoded or decoded while `work` runs. */
async function copiesIn(work: () => Promise<void>): Promise<number[]> {
  const spies = [vi.spyOn(Value, "encode"), vi.spyOn(Value, "fromBytes")];
  onTestFinished(() => void vi.restoreAllMocks());
  await work();
  return spies.flatMap(({ mock }) => mock.results.map(({ value }) => value.size));
}

class StrongRef {
  constructor(readonly target: object) {}

  deref(): object {
    return this.target;
  }
}

const isOfLog = (size: number) => size > LOG_BYTES / 2;

test.each([20, 30_000])("a broadcast of %i bytes does not copy a history without a store", async (length) => {
  const shells = new Shells("no copies");
  const { fill, join, say } = open(shells, await shells.start("a"));
  await fill();
  using client = await join();
  const copies = await copiesIn(() => say(70, length));
  expect(client.got).toEqual(["reset", 70]);
  expect(copies.reduce((sum, size) => sum + size)).toBeLessThan(10 * length + 2_000);
});

test("a broadcast encodes a stored history once, and does not decode it", async () => {
  const shells = new Shells("one copy");
  const { fill, join, say } = open(shells, await shells.start("a"), memoryObjects());
  await fill();
  using client = await join();
  // A garbage collection would drop the decoded log.
  vi.stubGlobal("WeakRef", StrongRef);
  onTestFinished(() => void vi.unstubAllGlobals());
  await say(70, 20);
  const copies = await copiesIn(async () => {
    await say(71, 20);
    await shells.eventually(() => client.got.includes(71));
  });
  expect(client.got).toEqual(["reset", 70, 71]);
  expect(copies.filter(isOfLog)).toHaveLength(1);
});

test("a small broadcast reaches a mirror with the watch, and a large one with a read", async () => {
  const shells = new Shells("tail");
  const node = await shells.start("a");
  const { join, say } = open(shells, node);
  using client = await join();
  const reads = () => node.stats().objects.byType[TYPE]?.methods["after"]?.calls ?? Number.NaN;
  const before = reads();
  for (const n of [0, 1, 2]) await say(n, 20);
  expect(reads() - before).toBe(0);
  await say(3, 30_000);
  expect(reads() - before).toBe(1);
  expect(client.got).toEqual(["reset", 0, 1, 2, 3]);
});

test("a history without a store counts as its encoded size, and is exported and handed over whole", async () => {
  const shells = new Shells("handover");
  const a = await shells.start("a");
  const first = open(shells, a);
  await first.fill();
  const early = await first.join();
  early[Symbol.dispose]();
  await first.say(70, 20);
  expect(a.stats().objects.bytes).toSatisfy((bytes: number) => bytes > 255_000 && bytes < 270_000);
  const saved = await shells.until(a.states(objectNamed(TYPE)).get("room"));
  expect(saved?.state).toMatchObject({
    batches: expect.arrayContaining([expect.stringContaining('"n":70')]),
  });
  await first.say(71, 20);
  const second = open(shells, await shells.start("b"));
  await shells.until(a.drain());
  await second.say(72, 20);
  using client = await second.join(early.cursors[0]);
  expect(client.got).toEqual([70, 71, 72]);
});

test("histories are kept encoded once they take a quarter of objectBytes", async () => {
  const shells = new Shells("crowded");
  const { fill, join, say } = open(
    shells,
    await shells.start("a", { limits: { objectBytes: 3 * LOG_BYTES } }),
  );
  using client = await join();
  await fill();
  expect((await copiesIn(() => say(70, 20))).filter(isOfLog)).not.toEqual([]);
  using late = await join(client.cursors[30]);
  expect(late.got).toEqual(times(41, (n) => n + 30));
});
