import { expect, test } from "vitest";
import { digestArguments } from "../../../../../../src/features/objects/arguments.ts";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import { memoryObjects } from "../../../../../../src/features/objects/stores/memory.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { failureOf, startCluster } from "../../cluster.ts";

const Cart = defineObject("cart", {
  state: () => ({ items: [] as unknown[] }),
  calls: {
    add: (self, item: unknown) => self.state.items.push(item),
    echo: (_self, text: string) => text,
    async pay(self, item: unknown) {
      self.state.items.push(item);
      await self.save();
      throw new Error("declined");
    },
  },
});

const REUSED = { code: "CALL_FAILED", outcome: "none", cause: { code: "INVALID_ARGUMENT", path: "id" } };

test("a call that reuses an id with other arguments fails without running", async () => {
  const { nodes, shells, store } = await startCluster("ids", "a");
  nodes[0].host(Cart, { store });
  const cart = nodes[0].object(Cart, "x", { id: "request" });
  // The later calls arrive before the first has been saved.
  const added = Promise.all([cart.add("milk"), failureOf(cart.add("tea")), cart.add("milk")]);
  expect(await shells.until(added)).toMatchObject([1, REUSED, 1]);
  const pay = (item: string) => failureOf(shells.until(nodes[0].object(Cart, "x", { id: "pay" }).pay(item)));
  expect([await pay("milk"), await pay("tea")]).toMatchObject([{ outcome: "unknown" }, REUSED]);
});

test.each([
  ["reload", memoryObjects()],
  ["move", undefined],
])("after a %s, a call that reuses an id fails only if the arguments differ", async (_, store) => {
  const { nodes, shells } = await startCluster("ids", "a", "b");
  const [a, b] = nodes;
  a.host(Cart, { store });
  const cart = b.object(Cart, "x", { id: "request" });
  await shells.until(cart.add({ name: "milk", count: 1 }));
  for (let id = 0; id < 40; id += 1) await shells.until(b.object(Cart, "x", { id: `${id}` }).add(id));
  b.host(Cart, { store });
  await shells.until(a.drain());
  await shells.until(cart.add({ count: 1, name: "milk" }));
  expect(await failureOf(shells.until(cart.add({ count: 2, name: "milk" })))).toMatchObject(REUSED);
});

test("a reused call id with different arguments fails even if the cached result was dropped", async () => {
  const shells = new Shells("ids");
  const node = await shells.start("a", { limits: { answerBytes: 2_000 } });
  node.host(Cart);
  const echo = (id: string, text: string) => shells.until(node.object(Cart, "x", { id }).echo(text));
  for (const id of ["a", "b", "c"]) await echo(id, id.repeat(1_500));
  expect(await failureOf(echo("b", "other"))).toMatchObject(REUSED);
});

test("equal call arguments have the same hash", () => {
  const shared = { n: 1 };
  const cycle = (keys: string): unknown => {
    const root: Record<string, unknown> = {};
    const parts: Record<string, { root: unknown; other?: unknown }> = { a: { root }, b: { root } };
    for (const key of keys)
      root[key] = Object.assign(parts[key] ?? {}, { other: parts[key === "a" ? "b" : "a"] });
    return root;
  };
  const pairs = [
    [[{ a: 1, b: 2 }], [{ b: 2, c: undefined, a: 1 }, undefined]],
    [
      [shared, shared],
      [{ n: 1 }, { n: 1 }],
    ],
    [
      [new Set([1, 2]), new Map(Object.entries({ a: 1, b: 2 }))],
      [new Set([2, 1]), new Map(Object.entries({ b: 2, a: 1 }))],
    ],
    [[Buffer.from("a")], [Uint8Array.of(97)]],
    [[new Error("no")], [new Error("no")]],
    [[cycle("ab")], [cycle("ba")]],
  ] as const;
  for (const [one, other] of pairs) expect(digestArguments(one)).toBe(digestArguments(other));
});

test("different call arguments have different hashes", () => {
  const values = [
    ...[undefined, null, 1, "1", 1n, true, Object(1), Object(2), [], {}, [1, 2], [2, 1], [[1], 2], [[1, 2]]],
    ...[{ a: 1, b: 2 }, { a: 2, b: 1 }, { c: 1, d: 2 }, new Date(1), new Date(2), /a/, /a/g],
    ...[
      new Set([1, 4]),
      new Set([2, 3]),
      new Map([[1, 2]]),
      new Map([[2, 1]]),
      new Error("a"),
      new Error("b"),
    ],
    ...[Buffer.of(1), Buffer.of(2), Int8Array.of(1), Uint8Array.of(1).buffer, Uint8Array.of(2).buffer],
  ];
  expect(new Set(values.map((value) => digestArguments([value]))).size).toBe(values.length);
});

test("the hash of call arguments that is stored for deduplication keeps its format", () => {
  expect(digestArguments(["milk", { count: 2, tags: new Set([Buffer.of(1)]) }])).toBe(1866498956);
});
