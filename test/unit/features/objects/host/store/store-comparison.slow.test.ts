import { afterEach, expect, test, vi } from "vitest";
import { groupOf, hostMetaOf } from "../../../../../../src/features/objects/host-meta.ts";
import { shardOf } from "../../../../../../src/features/objects/shards.ts";
import {
  type Claimed,
  type ClusterNode,
  defineObject,
  memoryObjects,
  type ObjectStore,
} from "../../../../../../src/index.ts";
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

const KEYS = Array.from({ length: 20 }, (_, key) => `${key}`);
const all = (value: unknown) => KEYS.map(() => value);
const codeOf = (error: { code: string }) => error.code;
const addAll = (shells: Shells, node: ClusterNode) =>
  shells.until(Promise.all(KEYS.map((key) => node.object(Counter, key).add().catch(codeOf))));
const isAble = (node: ClusterNode) =>
  hostMetaOf(node.groups.localMembers(groupOf("counter"))[0] ?? { meta: 0 })?.isAble;

/** Returns a cluster in which `b` has saved states, and `a` has then joined with another store. */
async function withRefusedHost() {
  const { nodes, shells } = await hostWith();
  const [a, b, c] = nodes;
  const [store, other] = [memoryObjects(), memoryObjects()];
  b.host(Counter, { store });
  await addAll(shells, c);
  const refused = a.host(Counter, { store: other });
  await shells.run(200);
  return { a, b, c, shells, store, other, refused };
}

test("a host with another store takes no objects, and warns once", async () => {
  const { a, b, c, other, shells } = await withRefusedHost();
  await shells.run(15_000);
  expect(await addAll(shells, c)).toEqual(all(2));
  expect([isAble(a), shells.problems]).toMatchObject([false, [warning("different stores", b.id)]]);
  expect(await other.list?.("counter", { prefix: "", limit: 9 })).toEqual({ keys: [] });
});

test("an idle host goes on when one with another store joins", async () => {
  const { nodes, shells } = await hostWith();
  const [late] = nodes;
  nodes[1].host(Counter, { store: memoryObjects() });
  await shells.run(200);
  late.host(Counter, { store: memoryObjects() });
  await shells.run(200);
  expect([late, nodes[1]].map(isAble)).toEqual([false, true]);
});

test("hosts that start together save in only one store", async () => {
  const { nodes, shells } = await hostWith();
  for (const node of nodes) node.host(Counter, { store: memoryObjects() });
  expect(await addAll(shells, nodes[2])).toEqual(all(1));
  await shells.run(15_000);
  expect(await addAll(shells, nodes[2])).toEqual(all(2));
  expect(nodes.filter(isAble)).toHaveLength(1);
});

test("a deploy with wrong stores serves no empty states after the old host has left", async () => {
  const { b, c, other, shells } = await withRefusedHost();
  await shells.until(b.drain());
  c.host(Counter, { store: memoryObjects() });
  (await shells.start("d")).host(Counter, { store: other });
  expect(await addAll(shells, c)).toEqual(all("TIMEOUT"));
  await expect(shells.until(c.states(Counter).get("1"), 120_000)).rejects.toThrow();
});

test("a host with the states serves again beside a refused one", async () => {
  const { a, b, c, shells, store } = await withRefusedHost();
  await shells.until(b.drain());
  c.host(Counter, { store });
  expect([await addAll(shells, c), isAble(a)]).toEqual([all(2), false]);
});

/** Returns a cluster in which `b` serves from a wrong store, so that the hosts of the rollback, `a` and `c`, are refused. */
async function withRollback() {
  const store = memoryObjects();
  const { nodes, shells } = await hostWith();
  const [a, b, c] = nodes;
  const first = a.host(Counter, { store });
  await addAll(shells, c);
  await shells.until(first.close());
  const wrong = memoryObjects();
  b.host(Counter, { store: wrong });
  for (const _ of ["first", "second"]) await addAll(shells, c);
  for (const node of [a, c]) node.host(Counter, { store });
  await shells.run(200);
  expect([a, c].map(isAble)).toEqual([false, false]);
  return { a, b, c, shells, store, wrong };
}

test.each(["drain", "stop"] as const)(
  "after the wrong host's %s, calls say why they fail, and one new host ends all refusals",
  async (end) => {
    const { a, b, c, shells, store } = await withRollback();
    await shells.until<unknown>(b[end]());
    await expect(shells.until(c.object(Counter, "1").add())).rejects.toThrow(
      `and ${b.id} use different stores`,
    );
    (await shells.start("d")).host(Counter, { store });
    expect(await addAll(shells, c)).toEqual(all(2));
    await shells.run(200);
    expect([a, c].map(isAble)).toEqual([true, true]);
  },
);

test("a rollback that drains each wrong host first serves after one restart", async () => {
  const { a, b, c, shells, store, wrong } = await withRollback();
  const [d, e, f] = await shells.startAll("d", "e", "f");
  d.host(Counter, { store: wrong });
  await shells.run(200);
  await shells.until(b.drain());
  e.host(Counter, { store });
  await shells.run(200);
  await shells.until(Promise.all([a, c, d].map((node) => node.drain())));
  f.host(Counter, { store });
  expect(await addAll(shells, e)).toEqual(all(2));
});

test("a deploy that drains each host first never serves an old copy of the store", async () => {
  const [store, copy] = [memoryObjects(), memoryObjects()];
  const { nodes, shells } = await hostWith(store);
  const [first, old, caller] = nodes;
  await addAll(shells, caller);
  const id = { type: "counter", key: "1", shard: shardOf("counter", "1") };
  const { turn } = (await copy.claim(id, undefined)) as Claimed;
  await copy.save(id, turn, 1, await store.read?.(id));
  old.host(Counter, { store });
  await addAll(shells, caller);
  const deployed: ClusterNode[] = [];
  for (const node of [first, old]) {
    await shells.until(node.drain());
    const next = await shells.start(`after-${node.name}`);
    next.host(Counter, { store: copy });
    deployed.push(next);
    await shells.run(200);
  }
  expect(deployed.map(isAble)).toEqual([false, false]);
  await expect(shells.until(caller.object(Counter, "1").add())).rejects.toThrow("stop all hosts of the type");
  caller.host(Counter, { store });
  expect(await addAll(shells, caller)).toEqual(all(3));
});

test("a deploy with an old copy of the store serves no old states after the old host has left", async () => {
  const { b, c, other, shells, store } = await withRefusedHost();
  const id = { type: "counter", key: "1", shard: shardOf("counter", "1") };
  const { turn } = (await other.claim(id, undefined)) as Claimed;
  await other.save(id, turn, 1, await store.read?.(id));
  await addAll(shells, c);
  await shells.until(b.drain());
  expect(await addAll(shells, c)).toEqual(all("TIMEOUT"));
  c.host(Counter, { store });
  expect(await addAll(shells, c)).toEqual(all(3));
});

test("the first hosts of a store are not replaced by hosts with a copy of it", async () => {
  const claims = vi.spyOn(builtIn, "claim");
  const [store, copy] = [memoryObjects(), memoryObjects()];
  const { nodes, shells } = await hostWith(store);
  const [first, second, third] = nodes;
  await addAll(shells, third);
  for (const [id] of [...claims.mock.calls]) {
    const { turn } = (await copy.claim(id, undefined)) as Claimed;
    await copy.save(id, turn, 1, await store.read?.(id));
  }
  await addAll(shells, third);
  second.host(Counter, { store: copy });
  await shells.run(200);
  await shells.until(first.drain());
  third.host(Counter, { store: copy });
  expect(await addAll(shells, third)).toEqual(all("TIMEOUT"));
});

test("a rollback serves although the store fails to list once", async () => {
  const { b, c, shells, store } = await withRollback();
  await shells.until(b.drain());
  const down = new Error("down");
  // The first listing checks whether the store is empty.
  vi.spyOn(builtIn, "list").mockRejectedValueOnce(down).mockRejectedValueOnce(down);
  (await shells.start("d")).host(Counter, { store });
  expect(await addAll(shells, c)).toEqual(all(2));
});

test("the states of a new type do not end the refusal of a wrong store", async () => {
  const Added = defineObject("added", { state: () => 0, calls: { add: (self) => (self.state += 1) } });
  const { a, b, c, other, shells } = await withRefusedHost();
  a.host(Added, { store: other });
  await shells.until(c.object(Added, "1").add());
  await shells.until(b.drain());
  for (const type of [Added, Counter]) c.host(type, { store: other });
  expect(await addAll(shells, c)).toEqual(all("TIMEOUT"));
});

test("the store can change once all hosts have stopped", async () => {
  const { a, b, c, other, refused, shells } = await withRefusedHost();
  await shells.until(Promise.all([b.drain(), refused.close()]));
  a.host(Counter, { store: other });
  expect(await addAll(shells, c)).toEqual(all(1));
});

test("a host with the states replaces one that has lost its store", async () => {
  const store = memoryObjects();
  const { nodes, shells } = await hostWith(store);
  await addAll(shells, nodes[0]);
  onClaim((count) => (count % 2 === 0 ? Promise.reject(new Error("wrong password")) : undefined));
  nodes[1].host(Counter, { store });
  await shells.run(200);
  expect(isAble(nodes[1])).toBe(true);
});

test.each(["is refused", "has lost its store"])(
  "a type without states serves from a store that has others, if its neighbor %s",
  async (problem) => {
    const Unused = defineObject("unused", { state: () => 0, calls: {} });
    const host = (node: ClusterNode, store: ObjectStore) => {
      node.host(Unused, { store });
      node.host(Counter, { store });
    };
    const { nodes, shells } = await hostWith();
    const [a, b, c] = nodes;
    const [store, other] = [memoryObjects(), memoryObjects()];
    host(a, store);
    await addAll(shells, a);
    if (problem === "is refused") {
      host(b, other);
      await shells.run(200);
      await shells.until(a.drain());
    } else {
      // In each round, the neighbor claims a key second.
      const keys = onClaim((count) =>
        keys.filter((key) => key === keys[count - 1]).length % 2 === 0
          ? Promise.reject(new Error("wrong password"))
          : undefined,
      );
    }
    host(c, store);
    await shells.run(200);
    expect(c.groups.localMembers(groupOf("unused")).map(hostMetaOf)).toMatchObject([{ isAble: true }]);
  },
);

test("restarts with one store cause no warning, and comparisons end", async () => {
  const [store, keys] = [memoryObjects(), onClaim()];
  const { nodes, shells } = await hostWith(store, store, store);
  for (const [index, node] of nodes.entries()) {
    await shells.until(node.drain());
    (await shells.start(`new${index}`)).host(Counter, { store });
    await shells.run(2_000);
  }
  const count = keys.length;
  await shells.run(15_000);
  expect([shells.problems, keys.length]).toEqual([[], count]);
});

test("a failover that loses the neighbor's claim causes no warning", async () => {
  const store = memoryObjects();
  const keys = onClaim((count) => (count === 2 ? Promise.resolve({ turn: 99n }) : undefined));
  const { shells } = await hostWith(store, store);
  await shells.run(5_000);
  expect([shells.problems, keys.length]).toEqual([[], 8]);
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
  const store = memoryObjects();
  nodes[0].host(Counter, { store: memoryObjects() });
  await shells.run(200);
  const keys = onClaim();
  nodes[1].host(Counter, { store });
  await shells.run(200);
  // Each further try uses the same keys, so give the first a state.
  const id = { type: "counter", key: String(keys[0]), shard: 0 };
  const { turn } = (await store.claim(id, undefined)) as Claimed;
  await store.save(id, turn, 1, { version: 1, state: new Uint8Array([1]) });
  await shells.run(15_000);
  expect(await store.list?.("counter", { prefix: "", limit: 9 })).toEqual({ keys: [id.key] });
});

test("hosts that start together warn if only one has a store", async () => {
  const { nodes, shells } = await hostWith(memoryObjects(), undefined);
  expect(shells.problems).toHaveLength(2);
  for (const { id } of nodes.slice(0, 2))
    expect(shells.problems.filter(({ details }) => Object.values(details).includes(id))).toMatchObject([
      warning("have a store", id),
    ]);
});
