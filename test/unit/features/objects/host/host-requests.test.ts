import { expect, test } from "vitest";
import { objectTypesOf } from "../../../../../src/api/overview.ts";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import { displayHostMeta } from "../../../../../src/features/objects/host-meta.ts";
import { CALL, decodeRequest, FIND, HANDOVER, PROBE } from "../../../../../src/features/objects/messages.ts";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import type { HostOptions } from "../../../../../src/features/objects/types.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import type { NodeOptions } from "../../../../../src/node/options.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { failureOf } from "../cluster.ts";

async function setUp(seed: string, limits: NodeOptions["limits"] = {}, options: HostOptions = {}) {
  const shells = new Shells(seed);
  const [a, b] = [await shells.start("a", { limits }), await shells.start("b")];
  const rung: unknown[] = [];
  const Bell = defineObject("bell", {
    state: () => 0,
    idleMs: 1_000,
    together: () => "all",
    calls: {
      work: (_self, ms: number) => pause(shells.clock, ms),
      ringIn: (self, ms: number) => self.alarm(ms),
    },
    reads: {
      async slow(state, fails: boolean) {
        await pause(shells.clock, 10);
        if (fails) throw new Error("read failed");
        return state;
      },
    },
    onAlarm: (self) => void rung.push(self.key),
  });
  a.host(Bell, options);
  await shells.run(100);
  const stats = () => a.stats().objects.byType["bell"];
  return { a, b, Bell, bell: b.object(Bell, "x"), rung, shells, stats };
}

test("an object refuses further calls once its mailbox is full", async () => {
  const { bell, shells, stats } = await setUp("mailbox", { mailbox: 2 });
  const calls: Promise<unknown>[] = [];
  // Sent one at a time, so that the object's queue overflows and not the mailbox of the host process.
  for (let call = 0; call < 4; call += 1) {
    calls.push(failureOf(bell.work(1_000)));
    await shells.run(100);
  }
  const ends = await shells.until(Promise.all(calls));
  expect(ends.slice(1)).toMatchObject([
    { resolved: undefined },
    { resolved: undefined },
    { limit: "mailbox", allowed: 2, outcome: "none" },
  ]);
  expect(stats()).toMatchObject({
    mailboxBytes: 0,
    refusals: { mailbox: 1 },
    methods: { work: { calls: 4, failures: { LIMIT_EXCEEDED: 1 }, latency: { count: 3 } } },
  });
});

test("an object's read method may be async, and its error reaches the caller", async () => {
  const { bell, shells, stats } = await setUp("async read");
  expect(await shells.until(bell.slow(false))).toBe(0);
  expect(await shells.until(failureOf(bell.slow(true)))).toMatchObject({ cause: { message: "read failed" } });
  expect([stats()?.methods["slow"]?.calls, Object.values(stats()?.methods["slow"]?.failures ?? {})]).toEqual([
    2,
    [1],
  ]);
});

test("an alarm that is delayed by the limit on active objects fires once there is room", async () => {
  const { b, Bell, bell, rung, shells } = await setUp("full", {}, { store: memoryObjects(), maxObjects: 1 });
  await shells.until(bell.ringIn(45_000));
  await shells.run(3_000);
  await shells.until(b.object(Bell, "y", { timeoutMs: 60_000 }).work(40_000));
  expect([rung, shells.log.at(-1)?.details]).toMatchObject([[], { error: "maxObjects (1) is reached." }]);
  // Shorter than the wait for the next periodic alarm search.
  await shells.run(6_000);
  expect(rung).toEqual(["x"]);
});

test("one poll for due alarms reads all result pages of a shard", async () => {
  const kept = memoryObjects();
  const pages = [Array(1_000).fill({ key: "x", atMs: 0 }), [{ key: "y", atMs: 0 }]];
  const claimed = new Set<unknown>();
  const store: ObjectStore = {
    claim: (id, token) => {
      claimed.add(id.key);
      return kept.claim(id, token);
    },
    save: (...given) => kept.save(...given),
    due: async (_type, shard, beforeMs) => (shard === 7 && beforeMs > 0 && pages.shift()) || [],
    dueShards: async () => [7],
  };
  const { shells } = await setUp("pages", {}, { store });
  await shells.run(3_000);
  expect([...claimed]).toEqual(["x", "y"]);
});

test("a node reports its objects and shards", async () => {
  const { a, b, bell, shells } = await setUp("report");
  await shells.until(bell.work(0));
  await shells.run(500);
  const meta = a.groups.members("objects:bell")[0]?.meta;
  expect(displayHostMeta("objects:bell", meta)).toMatchObject({ isAble: true, shards: 1 });
  expect([displayHostMeta("bell", meta), displayHostMeta("objects:bell", null)]).toEqual([
    undefined,
    undefined,
  ]);
  const [type] = await shells.until(objectTypesOf(b, { checkStores: true }));
  expect(type?.hosts).toMatchObject([{ active: 1, shards: 1, awaited: { shards: 0, forMs: 0 } }]);
});

test.each<[string, unknown]>([
  ["a request that is plain text", "text"],
  ["a request of an unknown kind", [99]],
  ["a call with a numeric key", [CALL, 1, "run", new Uint8Array(), undefined, []]],
  ["a call whose arguments are not bytes", [CALL, "x", "run", [], undefined, []]],
  ["a call with a numeric id", [CALL, "x", "run", new Uint8Array(), 1, []]],
  ["a call whose list of callers is null", [CALL, "x", "run", new Uint8Array(), undefined, null]],
  [
    "a call with a queue id but no acknowledgement count",
    [CALL, "x", "run", new Uint8Array(), undefined, [], 1],
  ],
  ["a lookup with a numeric key", [FIND, 1]],
  ["a deadlock probe whose payload is null", [PROBE, "x", null]],
  ["a handover whose shard number is a string", [HANDOVER, "1", []]],
])("a hosting node rejects a malformed request: %s", (_label, request) => {
  expect(() => decodeRequest(request)).toThrow("not a request");
});

test("a failed query for due alarms in the store is logged", async () => {
  const store = memoryObjects();
  const { shells } = await setUp("search fails", {}, { store });
  store.dueShards = () => Promise.reject(new Error("no index"));
  await shells.run(1_000);
  expect(shells.log.at(-1)).toMatchObject({
    message: expect.stringContaining("alarms of objects could not be read"),
    details: { object: "bell", error: "no index" },
  });
});
