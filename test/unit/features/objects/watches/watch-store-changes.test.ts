import { expect, test, vi } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import { startCluster } from "../cluster.ts";

/** Node `a` hosts lists in a store whose contents the test can replace, and node `b` uses them. */
async function start(seed: string) {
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
  };
  a.host(List, { store });
  await shells.run(500);
  const add = (text: string) => shells.until(b.object(List, "x").add(text));
  const watch = () => b.watch(List, "x", "all");
  return { add, onStart, shells, stored, watch };
}

test("an idle watched object neither reads nor saves its state", async () => {
  const { add, onStart, shells, stored, watch } = await start("idle");
  await add("milk");
  const list = watch();
  await shells.run(60_000);
  expect(list.current).toEqual({ status: "live", value: ["milk"] });
  expect([stored.reads, stored.saves, onStart.mock.calls.length]).toEqual([0, 1, 1]);
});

test("a watch follows an emptied store once the owner tries to save", async () => {
  const { add, shells, stored, watch } = await start("emptied");
  await add("old");
  const list = watch();
  await shells.run(500);
  stored.now = memoryObjects();
  await add("new").catch(() => add("new"));
  await shells.run(2_000);
  expect(list.current).toEqual({ status: "live", value: ["new"] });
});
