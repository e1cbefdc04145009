import { expect, test } from "vitest";
import { defineObject, memoryObjects, type ObjectStore } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const Counter = defineObject("counter", {
  state: (key) => {
    if (key === "broken") throw new Error("no such counter");
    return { sum: 0 };
  },
  idleMs: 10_000,
  calls: {
    add(self, by: number) {
      self.state.sum += by;
      return self.state.sum;
    },
  },
});

test("object stats report what a node hosts, and how its objects started and ended", async () => {
  const shells = new Shells("object stats");
  const [a] = await shells.startAll("a");
  const nothing = { watches: 0, types: 0, shards: 0, active: 0, starts: 0, ends: 0, saves: 0 };
  expect(a.stats().objects).toEqual({
    ...nothing,
    failedSaves: 0,
    sentOn: 0,
    refusedStarts: 0,
    evictions: 0,
    bytes: 0,
    watches: 0,
    byType: {},
  });
  const kept = memoryObjects();
  let failures = 2;
  const store: ObjectStore = {
    claim: (...given) => kept.claim(...given),
    due: (...given) => kept.due(...given),
    save: async (...given) => {
      failures -= 1;
      if (failures >= 0) throw new Error("the store is away");
      return kept.save(...given);
    },
  };
  a.host(Counter, { store, maxObjects: 2 });
  for (const key of ["one", "two"]) await shells.until(a.object(Counter, key).add(1));
  const here = { watches: 0, types: 1, shards: 2, active: 2, starts: 2, ends: 0, saves: 2, failedSaves: 2 };
  expect(a.stats().objects).toEqual({
    ...here,
    sentOn: 0,
    refusedStarts: 0,
    evictions: 0,
    bytes: expect.any(Number),
    watches: 0,
    byType: { counter: expect.any(Object) },
  });
  await expect(shells.until(a.object(Counter, "three").add(1))).rejects.toThrow("maxObjects");
  expect(a.stats().objects).toMatchObject({ active: 2, refusedStarts: 1 });
  await shells.run(25_000);
  expect(a.stats().objects).toMatchObject({ active: 0, starts: 2, ends: 2 });
  // The object's start fails, and further starts are refused during the backoff.
  for (const refusedStarts of [2, 3]) {
    await expect(shells.until(a.object(Counter, "broken").add(1))).rejects.toThrow("no such counter");
    expect(a.stats().objects).toMatchObject({ active: 0, starts: 2, refusedStarts });
  }
});

test("object statistics count an object that moved to another node as ended", async () => {
  const shells = new Shells("object stats of a move");
  const [a, b, c] = await shells.startAll("a", "b", "c");
  const hostOfA = a.host(Counter);
  await shells.run(1_000);
  const keys = Array.from({ length: 40 }, (_, index) => String(index));
  const addAll = () => Promise.all(keys.map((key) => c.object(Counter, key).add(1)));
  await shells.until(addAll());
  expect(a.stats().objects).toMatchObject({ active: 40, starts: 40, ends: 0 });
  b.host(Counter);
  const closed = hostOfA.close();
  for (let round = 0; round < 100; round += 1) {
    void addAll();
    await shells.run(5);
  }
  await shells.until(closed);
  expect(a.stats().objects).toMatchObject({ types: 0, shards: 0, active: 0 });
  expect(b.stats().objects).toMatchObject({ types: 1, active: 40 });
  expect(a.stats().objects.ends).toBe(a.stats().objects.starts);
  expect(c.stats().objects.sentOn).toBeGreaterThan(0);
});

test("a node that stops without draining leaves no object timers running", async () => {
  const shells = new Shells("stopped host");
  const [a] = await shells.startAll("a");
  a.host(Counter);
  await shells.until(a.object(Counter, "one").add(1));
  await shells.until(a.stop());
  await shells.run(120_000);
  expect(shells.clock.nextAtMs).toBeUndefined();
});
