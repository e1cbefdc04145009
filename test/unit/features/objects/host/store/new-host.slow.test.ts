import { describe, expect, test, vi } from "vitest";
import { Readiness } from "../../../../../../src/addons/http/health.ts";
import type { ClusterNode } from "../../../../../../src/api/cluster-node.ts";
import { objectTypesOf } from "../../../../../../src/api/overview.ts";
import { checkObjects } from "../../../../../../src/cli/doctor/objects.ts";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../../src/features/objects/store.ts";
import { TAKES_ANY_KEY } from "../../../../../../src/features/objects/stores/id.ts";
import { memoryObjects } from "../../../../../../src/features/objects/stores/memory.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";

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
  const readinessOf = (node: ClusterNode) =>
    shells.until(
      Readiness.create(
        { node, clock: shells.clock, hasLeaseServers: false },
        "probe",
        node.spawn(() => true),
      ),
    );
  /** A working store without alarms that accepts only the keys used by `addToAll`. */
  const picky: ObjectStore = {
    claim: (id, token) =>
      String(id.key).startsWith("key ") ? store.claim(id, token) : Promise.reject(new Error("invalid uuid")),
    save: (...given) => store.save(...given),
    due: () => Promise.reject(new Error("not implemented")),
  };
  return { added, addToAll, broken, link, old, picky, readinessOf, shells, store };
}

const all = (count: number): number[] => new Array(8).fill(count);

test.each([
  ["a node", "refuses", 0],
  ["even a node of a newer deployment", "refuses", 1],
  ["even a node of a newer deployment", "hangs", 1],
] as const)("%s gets no shards while its object store %s", async (_node, fault, deployment) => {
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
});

test("listing object states uses a node with a working store, not a broken one", async () => {
  const { added, addToAll, broken, old, shells, store } = await setUp();
  old.host(Counter, { store });
  await addToAll(old);
  added.host(Counter, { store: { ...broken, list: FAULTS.refuses, read: FAULTS.refuses } });
  await shells.run(100);
  expect(await shells.until(old.states(Counter).get("key 0"))).toMatchObject({ state: { count: 1 } });
});

test("a state export switches to another hosting node when the first node's store fails", async () => {
  const { added, addToAll, broken, link, old, shells, store } = await setUp();
  link.isBroken = false;
  const fail = vi.fn(FAULTS.refuses);
  added.host(Counter, { store: { ...broken, list: fail, read: fail } });
  old.host(Counter, { store });
  await addToAll(old);
  fail.mockClear();
  const lines: string[] = [];
  const exportAll = async (): Promise<void> => {
    for await (const line of old.states(Counter).export()) lines.push(line);
  };
  await shells.until(exportAll());
  expect([lines.length, fail.mock.calls.length]).toEqual([8, 1]);
});

test.each([
  ["it starts after a healthy node", 100, {}],
  ["it starts together with a healthy node", 0, {}],
  ["it starts before a healthy node", -100, {}],
  ["listing the store's keys hangs too", 100, { list: FAULTS.hangs }],
  ["the store still answers key listings", 100, { list: async () => ({ keys: [] }) }],
])("a node whose store hangs on loads and saves gets no shards when %s", async (_, afterMs, methods) => {
  const { added, addToAll, broken, link, old, shells, store } = await setUp("hangs");
  shells.clock.after(100, () => old.host(Counter, { store }));
  shells.clock.after(100 + afterMs, () =>
    added.host(Counter, { store: { ...broken, due: async () => [], ...methods }, deployment: 1 }),
  );
  await shells.run(300);
  expect(await addToAll(old)).toEqual(all(1));
  await shells.run(12_000);
  expect([await addToAll(added), added.stats().objects.shards]).toEqual([all(2), 0]);
  link.isBroken = false;
  await shells.run(13_000);
  expect([await addToAll(old), added.stats().objects.active]).toEqual([all(3), 8]);
});

test("the health check of a custom store changes no data and no object ownership", async () => {
  const { added, addToAll, broken, link, old, shells, store } = await setUp();
  link.isBroken = false;
  old.host(Counter, { store, deployment: 1 });
  await addToAll(old);
  const [claim, save] = [vi.fn(broken.claim), vi.fn(broken.save)];
  added.host(Counter, { store: { claim, save, due: async () => [] } });
  await shells.run(20_000);
  expect([claim.mock.calls.map(([{ key }]) => key), save.mock.calls]).toEqual([["rollcall.store-probe"], []]);
  expect((await store.list?.("counter", { prefix: "", limit: 100 }))?.keys).toHaveLength(8);
});

const DISLIKES = {
  "rejects health checks": () => Promise.reject(new Error("no connection for tenant r")),
  "hangs on health checks": FAULTS.hangs,
};

describe.each(Object.entries(DISLIKES))("a working store that %s", (_, dislike) => {
  const pickyOf = (store: ObjectStore): ObjectStore => ({
    claim: (id, token) => (String(id.key).startsWith("key ") ? store.claim(id, token) : dislike()),
    save: (...given) => store.save(...given),
    due: async () => [],
  });

  test("nodes that start together with this store still serve calls", async () => {
    const { added, addToAll, old, shells, store } = await setUp();
    for (const node of [old, added]) node.host(Counter, { store: pickyOf(store) });
    await shells.run(50);
    expect(await addToAll(old, 1_500)).toEqual(all(1));
    await shells.run(12_000);
    expect([old, added].map((node) => node.stats().objects.active)).not.toContain(0);
    expect(shells.log).toEqual([]);
  });

  test.each([
    ["succeeds", 0, async () => []],
    ["throws", 0, FAULTS.refuses],
    ["is slow", 1_500, async () => []],
  ])("a new node still gets shards when the store's query for due alarms %s", async (_, dueMs, search) => {
    const { added, addToAll, old, shells, store } = await setUp();
    old.host(Counter, { store: pickyOf(store) });
    await addToAll(old);
    const due = () => pause(shells.clock, dueMs).then(search);
    added.host(Counter, { store: { ...pickyOf(store), due }, deployment: 1 });
    await shells.run(dueMs > 0 ? 15_000 : 7_000);
    expect([await addToAll(old), added.stats().objects.active]).toEqual([all(2), 8]);
  });
});

test.each([
  ["hangs", Number.POSITIVE_INFINITY],
  ["times out", 3_000],
])(
  "a node whose object store %s takes no shards from a node with a working custom store",
  async (_, afterMs) => {
    const { added, addToAll, broken, old, shells, store } = await setUp();
    old.host(Counter, {
      store: { ...broken, claim: store.claim.bind(store), save: store.save.bind(store), due: async () => [] },
    });
    await shells.run(100);
    await addToAll(old);
    const claim = () =>
      Number.isFinite(afterMs) ? pause(shells.clock, afterMs).then(FAULTS.refuses) : FAULTS.hangs();
    added.host(Counter, { store: { ...broken, claim, due: async () => [] }, deployment: 1 });
    for (let count = 2; count < 15; count += 1) {
      await shells.run(1_000);
      expect([await addToAll(old), added.stats().objects.shards]).toEqual([all(count), 0]);
    }
  },
);

test("a node with a hanging store gives up its shards once a peer's store responds", async () => {
  const { added, addToAll, broken, old, shells, store } = await setUp("hangs");
  const connected = pause(shells.clock, 2_000);
  const claim: ObjectStore["claim"] = (...given) => connected.then(() => store.claim(...given));
  old.host(Counter, { store: { claim, save: store.save.bind(store), due: async () => [] } });
  added.host(Counter, { store: { ...broken, due: async () => [] }, deployment: 1 });
  await shells.run(2_100);
  expect(await addToAll(old)).toEqual(all(1));
});

test.each([
  ["calls move from a hanging store to a working one, even if both fail health checks", {}, 5_900],
  [
    "calls skip a node whose store also hangs on listings, even if no store passes health checks",
    { list: FAULTS.hangs },
    500,
  ],
])("%s", async (_, methods, timeoutMs) => {
  const { added, addToAll, broken, old, picky, shells } = await setUp("hangs");
  old.host(Counter, { store: picky });
  await shells.run(100);
  added.host(Counter, { store: { ...broken, due: async () => [], ...methods }, deployment: 1 });
  await shells.run(3_000);
  expect(await addToAll(old, timeoutMs)).toEqual(all(1));
});

test("a custom object store that rejects health checks does not fail the node's readiness check", async () => {
  const { added, broken, readinessOf, shells } = await setUp();
  const readiness = await readinessOf(added);
  added.host(Counter, { store: broken });
  expect((await shells.until(readiness.status())).ready).toBe(true);
});

test("a node whose store rejects health checks gets shards again after one failed load", async () => {
  const { added, addToAll, old, picky, shells, store } = await setUp();
  old.host(Counter, { store });
  await shells.run(100);
  const claim = vi.fn(picky.claim);
  added.host(Counter, { store: { ...picky, claim, due: async () => [] }, deployment: 1 });
  await shells.run(100);
  claim.mockImplementationOnce(FAULTS.refuses);
  await shells.until(old.object(Counter, "key of the failed load").add());
  expect([claim.mock.calls[1]?.[0].key, added.stats().objects.active]).toEqual(["key of the failed load", 0]);
  await shells.run(20_000);
  expect([await addToAll(old), added.stats().objects.active]).toEqual([all(1), 8]);
});

test("a node gets no shards if its custom store rejects every request", async () => {
  const { added, addToAll, broken, old, shells, store } = await setUp();
  old.host(Counter, { store });
  await shells.run(100);
  const claim = vi.fn<ObjectStore["claim"]>(FAULTS.refuses);
  added.host(Counter, { store: { ...broken, claim }, deployment: 1 });
  await shells.run(100);
  await addToAll(old);
  expect(new Set(claim.mock.calls.map(([{ key }]) => key))).toEqual(new Set(["rollcall.store-probe"]));
});

test.each([
  ["built-in", (store: ObjectStore) => store],
  [
    "custom",
    (store: ObjectStore): ObjectStore => ({
      claim: (...given) => store.claim(...given),
      save: (...given) => store.save(...given),
      due: (...given) => store.due(...given),
    }),
  ],
])(
  "a node with a broken object store is assigned no shards while a peer's %s store works",
  async (_, wrap) => {
    const { added, addToAll, broken, old, shells, store } = await setUp();
    old.host(Counter, { store: wrap(store) });
    await addToAll(old);
    const claim = vi.fn<ObjectStore["claim"]>(() => Promise.reject(new Error("claim failed")));
    const due = () => Promise.reject(new Error("due failed"));
    added.host(Counter, { store: { ...broken, claim, due }, deployment: 1 });
    for (let count = 2; count < 20; count += 1) {
      await shells.run(700);
      expect(await addToAll(old)).toEqual(all(count));
    }
    expect(new Set(claim.mock.calls.map(([{ key }]) => key))).toEqual(new Set(["rollcall.store-probe"]));
  },
);

test("a node with a broken store yields its shards to a healthy node started simultaneously", async () => {
  const { added, addToAll, broken, old, store } = await setUp();
  added.host(Counter, { store: broken, deployment: 1 });
  const calls = addToAll(added, 3_000);
  old.host(Counter, { store });
  expect(await calls).toEqual(all(1));
});

test("calls to the only hosting node fail with its store's error until the store recovers", async () => {
  const { added, addToAll, broken, link, old, shells } = await setUp();
  added.host(Counter, { store: broken });
  await expect(addToAll(old)).rejects.toThrow("wrong password");
  shells.clock.after(1_000, () => (link.isBroken = false));
  expect(await addToAll(old, 5_000)).toEqual(all(1));
});

test("a node can drain even if the only remaining node has a broken store", async () => {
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
])("a node with a working store gets shards even if the store's alarm query %s", async (_, due) => {
  const { added, addToAll, broken, link, old, shells, store } = await setUp();
  link.isBroken = false;
  old.host(Counter, { store });
  await shells.run(100);
  added.host(Counter, { store: { ...broken, due }, deployment: 1 });
  await shells.run(3_500);
  await addToAll(old);
  expect([added.stats().objects.active, shells.log]).toEqual([8, []]);
});

test("a node does not health-check its store if no other node hosts the object type", async () => {
  const { added, broken, link, shells } = await setUp();
  link.isBroken = false;
  const claim = vi.fn(broken.claim);
  added.host(Counter, { store: { ...broken, claim } });
  await shells.run(5_000);
  expect(claim).not.toHaveBeenCalled();
});

test("a failed load triggers no store health check if no other node hosts the object type", async () => {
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

test("no call fails while the cluster tests a node's broken store with real objects", async () => {
  const { added, addToAll, broken, old, shells, store } = await setUp();
  old.host(Counter, { store });
  await addToAll(old);
  const claim = vi.fn<ObjectStore["claim"]>(FAULTS.refuses);
  added.host(Counter, { store: { ...broken, claim, due: async () => [] }, deployment: 1 });
  for (let count = 2; count < 60; count += 1) {
    await shells.run(700);
    expect(await addToAll(count % 2 === 0 ? old : added)).toEqual(all(count));
  }
  expect(claim.mock.calls.map(([{ key }]) => key)).toContainEqual(expect.stringMatching(/^key /));
});

test("the doctor command and the readiness check report a store that has never answered", async () => {
  const { added, broken, link, old, readinessOf, shells, store } = await setUp();
  const [ofOld, ofAdded] = [await readinessOf(old), await readinessOf(added)];
  old.host(Counter, { store });
  added.host(Counter, { store: Object.assign(broken, { [TAKES_ANY_KEY]: true }) });
  expect((await shells.until(ofOld.status())).ready).toBe(true);
  const { checks, ready } = await shells.until(ofAdded.status());
  expect([ready, checks.at(-1)?.detail]).toEqual([
    false,
    'The store of type "counter" has not answered yet.',
  ]);
  const types = await shells.until(objectTypesOf(old, { checkStores: true }));
  expect(JSON.stringify(checkObjects(types, 1_000))).toContain("cannot be used by added: wrong password");
  link.isBroken = false;
  await shells.run(2_500);
  expect((await shells.until(ofAdded.status())).ready).toBe(true);
});

test.each([
  ["at the same time", 0, 200],
  ["later", 1_500, 2_500],
])(
  "calls blocked by a hanging store move to a healthy node that starts %s",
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

test.each<[string, { firstMs: number; secondMs: number; aloneMs?: number; refusals?: number }]>([
  ["takes 0.9 s to connect", { firstMs: 100, secondMs: 900 }],
  ["takes 2.5 s to connect", { firstMs: 1_500, secondMs: 2_500 }],
  ["takes 4.2 s to connect", { firstMs: 3_500, secondMs: 4_200 }],
  ["takes 13 s to connect", { firstMs: 12_000, secondMs: 13_000 }],
  ["connects later than the owner's", { firstMs: 0, secondMs: 1_500, aloneMs: 500 }],
  ["is slow and refuses its first request", { firstMs: 0, secondMs: 1_500, aloneMs: 500, refusals: 1 }],
])(
  "a node does not take an object from its owner if the node's store %s",
  async (_label, { aloneMs = 0, firstMs, refusals = 0, secondMs }) => {
    const { added, addToAll, old, shells, store } = await setUp();
    const connectingFor = (ms: number): ObjectStore => {
      const connected = pause(shells.clock, ms);
      return {
        claim: (...given) => connected.then(() => store.claim(...given)),
        save: (...given) => store.save(...given),
        due: (...given) => connected.then(() => store.due(...given)),
      };
    };
    shells.clock.after(aloneMs, () => old.host(Counter, { store: connectingFor(firstMs) }));
    const slow = connectingFor(secondMs);
    const [claim, due] = [vi.fn(slow.claim), vi.fn(slow.due)];
    if (refusals > 0) for (const method of [claim, due]) method.mockImplementationOnce(FAULTS.refuses);
    added.host(Counter, { store: { ...slow, claim, due } });
    await shells.run(50);
    expect(await addToAll(old, 20_000)).toEqual(all(1));
    await shells.run(1_500);
    expect(await addToAll(old)).toEqual(all(2));
  },
);

test("a call fails with a store error if every node's store hangs", async () => {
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
