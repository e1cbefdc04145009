import { afterEach, expect, test, vi } from "vitest";
import { defineObject, memoryObjects, type ObjectStore } from "../../../../../../src/index.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { hang } from "../host-fakes.ts";

const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => (self.state += 1) } });

/** Faults go into the class, because a store with replaced methods counts as a user's. */
const builtIn: ObjectStore = Object.getPrototypeOf(memoryObjects());
const { claim } = builtIn;
afterEach(() => void vi.restoreAllMocks());

/** Intercepts the claims of comparisons, which it numbers from 1. Returns their keys. */
function onClaim(fault: (count: number) => ReturnType<typeof claim> | undefined = () => undefined) {
  const keys: unknown[] = [];
  vi.spyOn(builtIn, "claim").mockImplementation(function (this: ObjectStore, id, token) {
    const result = String(id.key).includes("probe.") ? fault(keys.push(id.key)) : undefined;
    return result ?? claim.call(this, id, token);
  });
  return keys;
}

async function hostWith(...stores: (ObjectStore | undefined)[]) {
  const shells = new Shells("comparison");
  const nodes = await shells.startAll("a", "b", "c");
  for (const [index, store] of stores.entries()) nodes[index]?.host(Counter, store && { store });
  await shells.run(200);
  return { nodes, shells };
}

const warning = (text: string, node: string) => ({
  message: expect.stringContaining(text),
  details: { object: "counter", node },
});

test("a host warns once about another store", async () => {
  const store = memoryObjects();
  const { nodes, shells } = await hostWith(store, store, memoryObjects());
  await shells.run(15_000);
  expect(shells.problems).toMatchObject([warning("different stores", nodes[1].id)]);
  expect(await store.list?.("counter", { prefix: "", limit: 9 })).toEqual({ keys: [] });
});

test("restarts with one store cause no warning and add no keys", async () => {
  const [store, keys] = [memoryObjects(), onClaim()];
  const { nodes, shells } = await hostWith(store, store, store);
  for (const [index, node] of nodes.entries()) {
    await shells.until(node.drain());
    (await shells.start(`new${index}`)).host(Counter, { store });
    await shells.run(2_000);
  }
  const count = keys.length;
  await shells.run(15_000);
  expect([shells.problems, new Set(keys).size, keys.length]).toEqual([[], 2, count]);
});

test("a failover that loses the neighbor's claim causes no warning", async () => {
  const store = memoryObjects();
  const keys = onClaim((count) => (count === 2 ? Promise.resolve({ turn: 99n }) : undefined));
  const { shells } = await hostWith(store, store);
  await shells.run(5_000);
  expect([shells.problems, keys.length]).toEqual([[], 6]);
});

test("stores are compared only after an outage has ended", async () => {
  let isDown = true;
  onClaim((count) => (isDown && count % 2 === 0 ? Promise.reject(new Error("down")) : undefined));
  const { nodes, shells } = await hostWith(memoryObjects(), memoryObjects());
  await shells.run(5_000);
  expect(shells.problems).toEqual([]);
  isDown = false;
  await shells.run(10_000);
  expect(shells.problems).toMatchObject([warning("different stores", nodes[0].id)]);
});

test.each([0, 1] as const)("a hanging comparison does not delay the drain of host %i", async (index) => {
  const store = memoryObjects();
  const keys = onClaim((count) => (count === 2 ? hang() : undefined));
  const { nodes, shells } = await hostWith(store, store);
  await shells.until(nodes[index].drain(), 500);
  await shells.run(15_000);
  expect([shells.problems, keys.length]).toEqual([[], 2]);
});

test("the comparison skips a host with a user's wrapper", async () => {
  const wrapped = memoryObjects();
  const claims = vi.spyOn(wrapped, "claim");
  const { nodes, shells } = await hostWith(memoryObjects(), wrapped, memoryObjects());
  expect(shells.problems).toMatchObject([warning("different stores", nodes[0].id)]);
  expect(claims.mock.calls.map(([{ key }]) => key)).toEqual(["rollcall.store-probe"]);
});

test("the comparison keeps a state that has its key", async () => {
  const { nodes, shells } = await hostWith();
  const [store, key] = [memoryObjects(), "rollcall.store-probe.1"];
  nodes[1].host(Counter, { store });
  await shells.until(nodes[1].object(Counter, key).add());
  nodes[0].host(Counter, { store: memoryObjects() });
  await shells.run(2_000);
  expect(await store.list?.("counter", { prefix: "", limit: 9 })).toEqual({ keys: [key] });
});

test("hosts that start together warn if only one has a store", async () => {
  const { nodes, shells } = await hostWith(memoryObjects(), undefined);
  expect(shells.problems).toHaveLength(2);
  for (const { id } of nodes.slice(0, 2))
    expect(shells.problems.filter(({ details }) => Object.values(details).includes(id))).toMatchObject([
      warning("have a store", id),
    ]);
});
