import { expect, test, vi } from "vitest";
import { checkObjects } from "../../../src/cli/doctor/objects.ts";
import { Readiness } from "../../../src/http/health.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { objectTypesOf } from "../../../src/node/overview.ts";
import type { ClusterNode } from "../../../src/node/types.ts";
import { defineObject } from "../../../src/objects/define.ts";
import type { ObjectStore } from "../../../src/objects/store.ts";
import { memoryObjects } from "../../../src/objects/stores/memory.ts";
import { Shells } from "../../support/shells.ts";

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { add: (self) => (self.state.count += 1) },
});

const FAULTS = {
  refuses: () => Promise.reject(new Error("wrong password")),
  hangs: () => new Promise<never>(() => undefined),
};

async function setUp(fault: keyof typeof FAULTS = "refuses") {
  const shells = new Shells(fault);
  const [old, added] = await shells.startAll("old", "added");
  const store = memoryObjects();
  const link = { isBroken: true };
  const broken: ObjectStore = {
    claim: (...given) => (link.isBroken ? FAULTS[fault]() : store.claim(...given)),
    save: (...given) => (link.isBroken ? FAULTS[fault]() : store.save(...given)),
    due: (...given) => (link.isBroken ? FAULTS[fault]() : store.due(...given)),
  };
  const addToAll = (node: ClusterNode, timeoutMs = 500) =>
    shells.until(
      Promise.all(
        Array.from({ length: 8 }, (_, key) => node.object(Counter, `key ${key}`, { timeoutMs }).add()),
      ),
    );
  return { added, addToAll, broken, link, old, shells, store };
}

const all = (count: number): number[] => new Array(8).fill(count);

test.each([
  ["refuses", 0],
  ["refuses", 1],
  ["hangs", 1],
] as const)(
  "a host whose store %s takes no shards until it answers (deployment %d)",
  async (fault, deployment) => {
    const { added, addToAll, broken, link, old, shells, store } = await setUp(fault);
    old.host(Counter, { store });
    await shells.run(100);
    added.host(Counter, { store: broken, deployment });
    expect(await addToAll(added)).toEqual(all(1));
    await shells.run(12_000);
    expect([await addToAll(old), added.stats().objects.shards]).toEqual([all(2), 0]);
    expect(shells.log).toMatchObject([{ message: expect.stringContaining("never answered") }]);
    link.isBroken = false;
    await shells.run(13_000);
    expect(await addToAll(old)).toEqual(all(3));
    expect(added.stats().objects.active).toBeGreaterThan(0);
  },
);

test("states are read by a working host, not by a broken one", async () => {
  const { added, addToAll, broken, old, shells, store } = await setUp();
  old.host(Counter, { store });
  await addToAll(old);
  added.host(Counter, { store: { ...broken, list: FAULTS.refuses, read: FAULTS.refuses } });
  await shells.run(100);
  expect(await shells.until(old.states(Counter).get("key 0"))).toMatchObject({ state: { count: 1 } });
});

test("a broken host gives up its shards when a healthy one starts at the same time", async () => {
  const { added, addToAll, broken, old, store } = await setUp();
  added.host(Counter, { store: broken, deployment: 1 });
  const calls = addToAll(added, 3_000);
  old.host(Counter, { store });
  expect(await calls).toEqual(all(1));
});

test("a sole host gives callers its store's error, and serves them once the store is back", async () => {
  const { added, addToAll, broken, link, old, shells } = await setUp();
  added.host(Counter, { store: broken });
  await expect(addToAll(old)).rejects.toThrow("wrong password");
  shells.clock.after(1_000, () => (link.isBroken = false));
  expect(await addToAll(old, 5_000)).toEqual(all(1));
});

test("a healthy host drains beside a broken one, which then reports its store's error", async () => {
  const { added, addToAll, broken, link, old, shells, store } = await setUp();
  old.host(Counter, { store });
  await addToAll(old);
  added.host(Counter, { store: broken, deployment: 1 });
  await shells.run(100);
  await shells.until(old.drain(), 1_000);
  await expect(addToAll(added)).rejects.toThrow("wrong password");
  link.isBroken = false;
  expect(await addToAll(added, 5_000)).toEqual(all(2));
});

test.each([
  ["throws", FAULTS.refuses],
  ["hangs", FAULTS.hangs],
  ["returns nothing", () => undefined as never],
])("a working store whose due() %s gets its shards without a warning", async (_, due) => {
  const { added, addToAll, broken, link, old, shells, store } = await setUp();
  link.isBroken = false;
  old.host(Counter, { store });
  await shells.run(100);
  added.host(Counter, { store: { ...broken, due }, deployment: 1 });
  await shells.run(3_500);
  await addToAll(old);
  expect([added.stats().objects.active, shells.log]).toEqual([8, []]);
});

test("a user's store that works is asked for no foreign key", async () => {
  const { added, broken, link, shells } = await setUp();
  link.isBroken = false;
  const claim = vi.fn(broken.claim);
  added.host(Counter, { store: { ...broken, claim } });
  await shells.run(5_000);
  expect(claim).not.toHaveBeenCalled();
});

test("a sole host's store is asked for no foreign key after a failed load", async () => {
  const { added, addToAll, broken, link, shells } = await setUp();
  link.isBroken = false;
  const claim = vi.fn(broken.claim).mockImplementationOnce(FAULTS.refuses);
  added.host(Counter, { store: { ...broken, claim } });
  await shells.run(100);
  expect(await addToAll(added, 5_000)).toEqual(all(1));
  expect(new Set(claim.mock.calls.map(([{ key }]) => key))).toEqual(
    new Set(Array.from({ length: 8 }, (_, key) => `key ${key}`)),
  );
});

test("a broken store behind a stub due() loses its shards at the first load", async () => {
  const { added, addToAll, broken, old, shells, store } = await setUp();
  old.host(Counter, { store });
  added.host(Counter, { store: { ...broken, due: async () => [] }, deployment: 1 });
  await shells.run(100);
  expect(await addToAll(old, 2_000)).toEqual(all(1));
});

test("the doctor and the readiness check name a store that has never answered", async () => {
  const { added, broken, link, old, shells, store } = await setUp();
  const readinessOf = (node: ClusterNode) =>
    shells.until(
      Readiness.create(
        node,
        shells.clock,
        false,
        "probe",
        node.spawn(() => true),
      ),
    );
  const [ofOld, ofAdded] = [await readinessOf(old), await readinessOf(added)];
  old.host(Counter, { store });
  added.host(Counter, { store: broken });
  expect((await shells.until(ofOld.status())).ready).toBe(true);
  const { checks, ready } = await shells.until(ofAdded.status());
  expect([ready, checks.at(-1)?.detail]).toEqual([
    false,
    'The store of type "counter" has not answered yet.',
  ]);
  const types = await shells.until(objectTypesOf(old, { checkStores: true }));
  expect(JSON.stringify(checkObjects(types, 1_000))).toContain("unreachable from added: wrong password");
  link.isBroken = false;
  await shells.run(2_500);
  expect((await shells.until(ofAdded.status())).ready).toBe(true);
});

test.each([
  ["with it", 0, 200],
  ["later", 1_500, 2_500],
])(
  "calls that wait for a hanging store go to a working host that starts %s",
  async (_, afterMs, timeoutMs) => {
    const { added, broken, old, shells, store } = await setUp("hangs");
    added.host(Counter, { store: broken });
    if (afterMs === 0) old.host(Counter, { store });
    else shells.clock.after(afterMs, () => old.host(Counter, { store }));
    const calls = Array.from({ length: 200 }, (_, key) =>
      added.object(Counter, `${key}`, { timeoutMs }).add(),
    );
    expect(new Set(await shells.until(Promise.all(calls)))).toEqual(new Set([1]));
  },
);

test.each([
  [100, 900],
  [1_500, 2_500],
  [3_500, 4_200],
])(
  "stores that connect after %d and %d ms leave no claim that takes an object from its host",
  async (firstMs, secondMs) => {
    const { added, addToAll, old, shells, store } = await setUp();
    const connectingFor = (ms: number): ObjectStore => {
      const connected = pause(shells.clock, ms);
      return {
        claim: (...given) => connected.then(() => store.claim(...given)),
        save: (...given) => store.save(...given),
        due: (...given) => connected.then(() => store.due(...given)),
      };
    };
    old.host(Counter, { store: connectingFor(firstMs) });
    added.host(Counter, { store: connectingFor(secondMs) });
    await shells.run(50);
    expect(await addToAll(old, 5_000)).toEqual(all(1));
    await shells.run(1_500);
    expect(await addToAll(old)).toEqual(all(2));
  },
);

test("if the stores of all hosts hang, a call fails with an error that names the store, and never runs", async () => {
  const { added, addToAll, broken, link, old, shells } = await setUp("hangs");
  for (const node of [old, added]) node.host(Counter, { store: broken });
  await shells.run(50);
  for (const timeoutMs of [500, 5_000, 5_000])
    await expect(addToAll(old, timeoutMs)).rejects.toMatchObject({
      message: expect.stringContaining("store"),
      outcome: "none",
    });
  link.isBroken = false;
  expect(await addToAll(old, 30_000)).toEqual(all(1));
});
