import { expect, test } from "vitest";
import type { Cluster, HostView, NodeChange } from "../../../../../../src/features/objects/cluster.ts";
import { Ownership } from "../../../../../../src/features/objects/host/shards/ownership.ts";
import { SplitDetector } from "../../../../../../src/features/objects/host/shards/split-detector.ts";
import { hasRoom } from "../../../../../../src/features/objects/queue-capacity.ts";
import { bitsOf } from "../../../../../../src/features/objects/shards.ts";
import { LimitExceededError } from "../../../../../../src/kernel/errors/errors.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import type { NodeCore } from "../../../../../../src/node/core.ts";
import type { Process } from "../../../../../../src/runtime/types.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";

/** Sets up the ownership of shards 0 to 99 on top of a name registry that the test controls. */
function setUp({ closeMs = 0, isBusy = false } = {}) {
  const shells = new Shells("ownership");
  const { clock } = shells;
  const seen = { closing: 0, warnings: 0, owned: [] as boolean[] };
  const names = {
    register: async (_name: string, _pid: unknown, _options: { signal: AbortSignal }): Promise<unknown> =>
      true,
    unregister: async (): Promise<unknown> => true,
  };
  const logger = { warn: () => (seen.warnings += 1) };
  const cluster = {
    core: { clock, limits: { mailbox: 2 }, roundTrips: { longestMs: 0 } },
    log: logger,
    scope: async () => ({ names }),
  };
  const ownership = new Ownership({
    cluster: cluster as unknown as Cluster,
    type: "t",
    strict: false,
    process: { signal: new AbortController().signal } as Process,
    async close() {
      seen.closing += 1;
      await pause(clock, closeMs);
    },
    isBusy: () => isBusy,
    onChanged: () => undefined,
    onReleased: () => undefined,
    onLost: () => undefined,
  });
  const shards = new Set(Array.from({ length: 100 }, (_, shard) => shard));
  ownership.assign(shards, false);
  const acquire = (shard: number): boolean =>
    ownership.acquire(shard, { isAwaited: () => true, notify: (isOwned) => seen.owned.push(isOwned) });
  const takeAllAndRelease = async (): Promise<void> => {
    ownership.assign(shards, false);
    for (const shard of shards) acquire(shard);
    await shells.run(1);
    seen.closing = 0;
    ownership.assign(new Set(), false);
    await shells.run(5_000);
  };
  return { acquire, names, ownership, seen, shells, takeAllAndRelease };
}

test.each([
  ["the object store", false, 1_000, 32],
  ["user code", true, 100, 48],
])(
  "shard moves that are stuck waiting for %s stop counting toward the limit of 16 concurrent moves",
  async (_, isBusy, afterMs, more) => {
    const { ownership, seen, shells, takeAllAndRelease } = setUp({ closeMs: 1_500, isBusy });
    for (let round = 0; round < 2; round += 1) {
      await takeAllAndRelease();
      await shells.run(afterMs - 1);
      expect(seen.closing).toBe(16);
      await shells.run(2);
      expect(seen.closing).toBe(more);
      await shells.run(10_000);
      expect([ownership.owned, shells.clock.pending]).toEqual([[], 0]);
    }
  },
);

test("a node stops waiting to acquire a shard once the shard is assigned to another node", async () => {
  const { acquire, names, ownership, seen, shells } = setUp();
  names.register = (_name, _pid, { signal }) =>
    new Promise((_resolve, reject) => signal.addEventListener("abort", reject));
  expect([acquire(1), acquire(1), acquire(1)]).toEqual([true, true, false]);
  await shells.run(500);
  acquire(2);
  await shells.run(200);
  expect([ownership.awaited, ownership.owned, ownership.owns(1)]).toEqual([
    { shards: 2, forMs: 700 },
    [],
    false,
  ]);
  ownership.assign(new Set([2]), false);
  await shells.run(1);
  expect([seen.owned, seen.warnings, ownership.awaited.shards]).toEqual([[false, false], 0, 1]);
});

test("a failure to acquire a shard is logged, and retried on the next request", async () => {
  const { acquire, names, seen, shells } = setUp();
  for (const register of [() => Promise.reject(new Error("no")), async () => true]) {
    names.register = register;
    acquire(1);
    await shells.run(1);
  }
  expect([seen.owned, seen.warnings]).toEqual([[false, true], 1]);
});

test("an overloaded node keeps retrying to release its ownership of a shard", async () => {
  const { acquire, names, ownership, shells } = setUp();
  let tries = 0;
  names.unregister = async () => {
    tries += 1;
    if (tries < 3) throw new LimitExceededError("pendingRequests", 1, "Too many");
  };
  acquire(1);
  await shells.run(1);
  await shells.until(ownership.leave());
  expect([tries, ownership.owned]).toEqual([3, []]);
});

test("a full request queue drops cancelled entries, and keeps the rest in order", () => {
  const [queue, dropped] = [[-1, 2, -3, 4], [] as number[]];
  const fits = (limit: number) =>
    hasRoom(
      queue,
      limit,
      (entry) => entry > 0,
      (entry) => dropped.push(entry),
    );
  expect([fits(5), [...dropped]]).toEqual([true, []]);
  expect([fits(2), queue, dropped]).toEqual([false, [2, 4], [-1, -3]]);
  expect(fits(3)).toBe(true);
});

function detectSplits() {
  const clock = new VirtualClock();
  const node = { isUp: false, reconnects: 0 };
  const cluster = {
    core: {
      clock,
      machine: { isUp: () => node.isUp },
      stalledMs: () => 0,
      counts: {
        get reconnects() {
          return node.reconnects;
        },
      },
    },
  };
  const splits = new SplitDetector(cluster.core as unknown as NodeCore);
  const host = (pid: string, hasServed = false) =>
    ({ pid, node: pid, name: pid[0], meta: { shards: bitsOf([]), deployment: 0, hasServed } }) as HostView;
  const change = (kind: NodeChange["kind"], id: string) =>
    splits.recordNodeChange({ kind, node: { id, name: id[0] } } as NodeChange);
  return { change, clock, host, node, splits };
}

test("a node suspects a past partition if a peer reappears, or joins having already served calls", () => {
  const { host, node, splits } = detectSplits();
  const views = [
    [host("a1")],
    [host("a1", true)],
    [],
    [host("a2")],
    [host("a2")],
    [host("a2"), host("b1", true)],
  ];
  expect(views.map((hosts) => splits.recordHosts(hosts))).toEqual([false, false, false, true, false, true]);
  node.isUp = true;
  expect([splits.recordHosts([]), splits.recordHosts([host("a3")])]).toEqual([false, false]);
});

test("a peer's reconnect suggests a partition only if a node that hosts objects was lost earlier", () => {
  const { change, host, splits } = detectSplits();
  const returns = () => change("down", "c1") || change("up", "c1");
  splits.recordHosts([host("a1")]);
  expect(returns()).toBe(false);
  splits.recordHosts([]);
  expect([change("up", "d1"), change("up", "a2"), returns()]).toEqual([false, true, true]);
  splits.recordReload();
  expect(returns()).toBe(false);
});

test.each([
  ["within 30 s of a reconnect is treated as a possible network partition", 29_999, true],
  ["30 s after a reconnect is not treated as a network partition", 30_000, false],
])("losing a hosting node %s", (_label, laterMs, isSplit) => {
  const { clock, host, node, splits } = detectSplits();
  splits.recordHosts([host("a1")]);
  node.reconnects += 1;
  expect(splits.wasCutOff()).toBe(false);
  clock.advanceBy(laterMs);
  splits.recordHosts([]);
  expect(splits.wasCutOff()).toBe(isSplit);
});
