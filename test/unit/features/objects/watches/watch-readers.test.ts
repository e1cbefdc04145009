import { expect, test } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import { startCluster } from "../cluster.ts";

const List = defineObject("list", {
  state: () => ({ items: [] as number[] }),
  calls: { add: (self, item: number) => void self.state.items.push(item) },
  reads: { items: (state) => state.items },
});

async function setUp() {
  const { nodes, shells, store } = await startCluster("watch readers", "a");
  const [node] = nodes;
  node.host(List, { store });
  const add = async (item: number): Promise<void> => {
    await shells.until(node.object(List, "k").add(item));
    await shells.run(200);
  };
  await add(1);
  return { add, open: () => node.watch(List, "k", "items"), shells };
}

test("closing one object watch does not affect other watches of the same value", async () => {
  const { add, open, shells } = await setUp();
  const [ended, kept] = [open(), open()];
  await shells.until(Promise.all([ended.next(), kept.next()]));
  const waiting = [ended.next(), ended.next()];
  await ended[Symbol.asyncDispose]();
  expect(await Promise.all([...waiting, ended.next()])).toEqual(Array(3).fill({ done: true }));
  expect(ended.current).toEqual({ status: "stale", value: [1] });
  await add(2);
  expect(kept.current).toMatchObject({ value: [1, 2] });
  await kept[Symbol.asyncDispose]();
});

test("each watcher of an object has its own copy of the value", async () => {
  const { open, shells } = await setUp();
  const [one, other] = [open(), open()];
  await shells.until(Promise.all([one.next(), other.next()]));
  (one.current.value as number[]).push(9);
  expect([one.current.value, other.current.value]).toEqual([[1, 9], [1]]);
  for (const watch of [one, other]) await watch[Symbol.asyncDispose]();
});
