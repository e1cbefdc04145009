import { expect, test, vi } from "vitest";
import { defineObject } from "../../../../src/features/objects/define.ts";
import { shardOf } from "../../../../src/features/objects/shards.ts";
import type { ObjectStore } from "../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../src/features/objects/stores/memory.ts";
import { startCluster } from "./cluster.ts";

const ID = { type: "list", key: "x", shard: shardOf("list", "x") };

/** Node `a` hosts lists in a store whose contents the test can replace, and node `b` uses them. */
async function start(seed: string, overrides: Partial<ObjectStore> = {}) {
  const { nodes, shells } = await startCluster(seed, "a", "b");
  const [a, b] = nodes;
  const onStart = vi.fn();
  const List = defineObject("list", {
    state: () => [] as string[],
    calls: { add: (self, text: string) => void self.state.push(text) },
    reads: { all: (state) => state },
    onStart,
  });
  const stored = { now: memoryObjects(), reads: 0, saves: 0 };
  const store: ObjectStore = {
    claim: (...args) => stored.now.claim(...args),
    save: (...args) => {
      stored.saves += 1;
      return stored.now.save(...args);
    },
    due: (...args) => stored.now.due(...args),
    read: async (...args) => {
      stored.reads += 1;
      return stored.now.read?.(...args);
    },
    ...overrides,
  };
  a.host(List, { store });
  await shells.run(500);
  const add = (text: string, key = "x") => shells.until(b.object(List, key).add(text));
  const watch = (key = "x") => b.watch(List, key, "all");
  return { a, add, b, List, onStart, shells, store, stored, watch };
}

test("a watch shows the initial state soon after the object's store was emptied", async () => {
  const { add, shells, stored, watch } = await start("emptied");
  await add("old");
  const list = watch();
  await shells.run(500);
  stored.now = memoryObjects();
  await shells.run(12_000);
  expect(list.current).toEqual({ status: "live", value: [] });
});

test("an object watch shows the restored state after the store is restored from a backup", async () => {
  const { add, shells, stored, watch } = await start("restored");
  await add("kept");
  const backup = await stored.now.read?.(ID);
  const save = vi.spyOn(stored.now, "save");
  await add("lost");
  const list = watch();
  await shells.run(500);
  const [, turn = 0n, seq = 0] = save.mock.lastCall ?? [];
  await stored.now.save(ID, turn, seq, backup);
  await shells.run(12_000);
  expect(list.current).toEqual({ status: "live", value: ["kept"] });
});

test("a node polls its store for watched objects once a second, and faster after detecting data loss", async () => {
  const { add, onStart, shells, stored, watch } = await start("paced");
  const keys = Array.from({ length: 60 }, (_, index) => `key ${index}`);
  for (const key of keys) await add("old", key);
  await shells.run(20_000);
  expect(stored.reads).toBe(0);
  const lists = keys.map(watch);
  await shells.run(25_000);
  expect(stored.reads).toBeGreaterThan(15);
  expect(stored.reads).toBeLessThanOrEqual(26);
  expect([stored.saves, onStart.mock.calls.length]).toEqual([60, 60]);
  stored.now = memoryObjects();
  await shells.run(22_000);
  expect(lists.map(({ current }) => current)).toEqual(keys.map(() => ({ status: "live", value: [] })));
});

test.each<[string, ObjectStore["read"]]>([
  ["is missing", undefined],
  ["finds nothing", async () => undefined],
  ["fails", () => Promise.reject(new Error("Not implemented."))],
])("a watched object keeps running if its store's read method %s", async (_what, read) => {
  const { add, onStart, shells, stored, watch } = await start("stub", { read } as Partial<ObjectStore>);
  await add("milk");
  const list = watch();
  await shells.run(60_000);
  expect([list.current.value, onStart.mock.calls.length]).toEqual([["milk"], 1]);
  expect(stored.saves).toBeLessThanOrEqual(2);
});

test("watching an object does not keep restarting it during a network partition", async () => {
  const { a, add, b, List, onStart, shells, store, stored } = await start("split");
  await add("first");
  const other = await stored.now.read?.(ID);
  await add("second");
  const list = a.watch(List, "x", "all");
  b.host(List, { store });
  await shells.run(5_000);
  shells.network.partition([["a"], ["b"]]);
  await shells.run(30_000);
  expect(list.current).toEqual({ status: "live", value: ["first", "second"] });
  const { turn } = Object(await stored.now.claim(ID, undefined));
  await stored.now.save(ID, turn, 1, other);
  onStart.mockClear();
  await shells.run(30_000);
  expect(onStart).not.toHaveBeenCalled();
});
