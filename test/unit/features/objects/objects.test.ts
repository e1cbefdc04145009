import { expect, test } from "vitest";
import { defineObject } from "../../../../src/features/objects/define.ts";
import { memoryObjects } from "../../../../src/features/objects/stores/memory.ts";
import { CallFailedError } from "../../../../src/kernel/errors/errors.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const List = defineObject("list", {
  state: () => ({ todos: [] as string[] }),
  calls: {
    add(self, title: string) {
      self.state.todos.push(title);
      return self.state.todos.length;
    },
    addThenThrow(self, title: string): void {
      self.state.todos.push(title);
      throw new Error("no more");
    },
  },
  reads: { todos: (state) => state.todos },
});

test("an object is started by its first call, and reached from any node", async () => {
  const shells = new Shells("objects");
  const [a, b, c] = await shells.startAll("a", "b", "c");
  const store = memoryObjects();
  for (const node of [a, b]) node.host(List, { store });
  for (const [index, node] of [a, b, c].entries())
    expect(await shells.until(node.object(List, "home").add(`from ${node.name}`))).toBe(index + 1);
  expect(await shells.until(c.object(List, "home").todos())).toEqual(["from a", "from b", "from c"]);
  expect(await shells.until(c.object(List, ["home"]).todos())).toEqual([]);
});

test("a call that throws leaves the state as it was", async () => {
  const shells = new Shells("objects throw");
  const [a] = await shells.startAll("a");
  a.host(List);
  const list = a.object(List, "home");
  await shells.until(list.add("one"));
  const failure = await shells.until(list.addThenThrow("two").catch((error: unknown) => error));
  expect(failure).toBeInstanceOf(CallFailedError);
  expect(failure).toMatchObject({ outcome: "unsaved", cause: { message: "no more" } });
  expect(await shells.until(list.todos())).toEqual(["one"]);
  expect(await shells.until(list.add("three"))).toBe(2);
});

test("objects move when their node drains, no call fails, and calls stay in order (guarantee O6)", async () => {
  const shells = new Shells("objects drain");
  const [a, b, c] = await shells.startAll("a", "b", "c");
  for (const node of [a, b]) node.host(List);
  await shells.run(10_000);
  const keys = Array.from({ length: 50 }, (_, index) => `list ${index}`);
  const made: Promise<number>[] = [];
  let drained: Promise<void> | undefined;
  for (let round = 0; round < 100; round += 1) {
    for (const key of keys) made.push(c.object(List, key).add(String(round)));
    if (round === 20) drained = a.drain();
    await shells.run(5);
  }
  await shells.until(Promise.all(made));
  await shells.until(drained ?? Promise.reject());
  for (const key of keys)
    expect(await shells.until(c.object(List, key).todos())).toEqual(
      Array.from({ length: 100 }, (_, round) => String(round)),
    );
});
