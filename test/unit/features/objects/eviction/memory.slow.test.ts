import { expect, test } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { collectGarbage } from "../../../../support/memory/heap.ts";
import { failureOf } from "../cluster.ts";

const LIMIT = 1_000_000;
const REFUSAL = { code: "LIMIT_EXCEEDED", limit: "objectBytes", allowed: LIMIT };

/** Starts one node with a small memory limit, and a store whose saves the test can delay. */
async function start(objectBytes = LIMIT) {
  const shells = new Shells("memory");
  const node = await shells.start("a", { limits: { objectBytes } });
  const seen = { stops: [] as string[], rings: [] as number[], effects: [] as number[], runs: 0, claims: 0 };
  const loads = { now: 0, most: 0 };
  const inner = memoryObjects();
  let gate = Promise.resolve();
  const store: ObjectStore = {
    async claim(id, token) {
      seen.claims += 1;
      loads.now += 1;
      loads.most = Math.max(loads.most, loads.now);
      await new Promise<void>((resolve) => shells.clock.after(1, resolve));
      loads.now -= 1;
      return inner.claim(id, token);
    },
    save: (...args) => gate.then(() => inner.save(...args)),
    due: (...args) => inner.due(...args),
    dueShards: async (...args) => (await inner.dueShards?.(...args)) ?? [],
  };
  const holdSaves = (): (() => void) => {
    let open = (): void => undefined;
    gate = new Promise((resolve) => {
      open = resolve;
    });
    return open;
  };
  const typeNamed = (name: string) =>
    defineObject(name, {
      idleMs: 3_600_000,
      state: () => ({ text: "", count: 0, dueMs: 0 }),
      calls: {
        fill(self, bytes: number, alarmMs?: number) {
          seen.runs += 1;
          self.state.text = "x".repeat(bytes);
          if (alarmMs !== undefined) self.alarm(alarmMs);
          self.state.dueMs = self.alarmMs ?? 0;
        },
        step(self) {
          seen.runs += 1;
          self.state.count += 1;
          self.after(({ count }) => seen.effects.push(count));
        },
        answer(self, bytes: number) {
          seen.runs += 1;
          self.state.count += 1;
          return "x".repeat(bytes);
        },
      },
      reads: { size: (state) => state.text.length },
      onAlarm: (self) => void seen.rings.push(self.nowMs - self.state.dueMs),
      onStop: (self, why) => void seen.stops.push(`${self.key} ${why}`),
    });
  const [Stored, Storeless] = [typeNamed("stored"), typeNamed("storeless")];
  const hosts = [node.host(Stored, { store }), node.host(Storeless)];
  const close = () => shells.until(Promise.all(hosts.map((host) => host.close())));
  const stored = (key: number, timeoutMs = 5_000) => node.object(Stored, String(key), { timeoutMs });
  const storeless = (key: number) => node.object(Storeless, String(key));
  const stats = () => node.stats().objects;
  return { shells, node, close, seen, loads, holdSaves, stored, storeless, stats, Storeless };
}

const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index);

test("the least recently used objects are evicted, and start again with their state", async () => {
  const { close, seen, shells, stats, stored } = await start();
  for (const key of upTo(30)) {
    await shells.until(stored(key).fill(50_000));
    await shells.until(stored(0).size());
    expect(stats().bytes).toBeLessThan(LIMIT);
  }
  expect(seen.stops.slice(0, 3)).toEqual(["1 idle", "2 idle", "3 idle"]);
  expect(seen.stops).not.toContain("0 idle");
  expect(stats()).toMatchObject({ evictions: seen.stops.length, refusedStarts: 0 });
  expect(await shells.until(stored(1).size())).toBe(50_000);
  await close();
  expect(stats().bytes).toBe(0);
});

test("a node loads many objects at once when their states are small", async () => {
  const { loads, shells, stored } = await start();
  await shells.until(Promise.all(upTo(40).map((key) => stored(key).size())));
  expect(loads.most).toBeGreaterThan(10);
});

test("a burst of large objects is loaded a few at a time, and all are served", async () => {
  const { loads, shells, stored } = await start();
  for (const key of upTo(40)) await shells.until(stored(key).fill(100_000));
  const sizes = await shells.until(Promise.all(upTo(40).map((key) => stored(key).size())));
  expect(sizes).toEqual(upTo(40).map(() => 100_000));
  expect(loads.most).toBeLessThanOrEqual(3);
});

test.each([
  ["35 s", 35_000],
  ["100 s", 100_000],
])("an alarm set %s ahead fires on time even if its object is evicted", async (_, alarmMs) => {
  const { seen, shells, stats, stored } = await start();
  for (const key of upTo(40)) {
    await shells.until(stored(key).fill(50_000, alarmMs));
    await shells.run(300);
  }
  expect(stats().active).toBeLessThan(20);
  await shells.run(alarmMs);
  expect(seen.rings).toHaveLength(40);
  expect(Math.max(...seen.rings)).toBeLessThan(10);
  expect(seen.claims).toBeLessThanOrEqual(3 * 40);
});

test("all alarms fire when more are due than can load at once", async () => {
  const { seen, shells, stored } = await start(300_000);
  await shells.until(Promise.all(upTo(500).map((key) => stored(key).fill(1, 45_000))));
  await shells.run(46_000);
  expect(seen.rings).toHaveLength(500);
});

test("a node at its memory limit refuses new objects instead of evicting objects that have no store", async () => {
  const { shells, stats, stored, storeless } = await start();
  for (const key of upTo(15)) await shells.until(storeless(key).fill(50_000));
  expect(await shells.until(failureOf(storeless(15).fill(1)))).toMatchObject({ ...REFUSAL, outcome: "none" });
  await shells.until(storeless(0).fill(60_000));
  expect(await shells.until(failureOf(storeless(0).fill(300_000)))).toMatchObject({
    outcome: "unsaved",
    cause: { code: "LIMIT_EXCEEDED", message: expect.stringContaining("limits.objectBytes") },
  });
  expect(await shells.until(storeless(0).size())).toBe(60_000);
  for (const key of upTo(5)) await shells.until(stored(key).fill(50_000));
  for (const key of upTo(15)) expect(await shells.until(storeless(key).size())).toBeGreaterThan(0);
  expect(stats().refusedStarts).toBe(1);
  await shells.until(storeless(1).fill(0));
  await shells.until(storeless(15).fill(1));
});

test("new objects without a store that exceed the memory limit are refused before their call runs", async () => {
  const { node, shells } = await start();
  let runs = 0;
  const Slow = defineObject("slow", {
    state: () => "",
    onStart: () => new Promise<void>((resolve) => shells.clock.after(100, resolve)),
    calls: {
      fill(self) {
        runs += 1;
        self.state = "x".repeat(50_000);
      },
    },
  });
  node.host(Slow);
  const results = await shells.until(
    Promise.all(upTo(40).map((key) => failureOf(node.object(Slow, String(key)).fill()))),
  );
  const refusals = results.filter((result) => result instanceof Error);
  expect(refusals.length).toBeGreaterThan(20);
  for (const refusal of refusals) expect(refusal).toMatchObject({ ...REFUSAL, outcome: "none" });
  expect(runs).toBe(40 - refusals.length);
});

test("a node keeps in-memory objects from a draining peer up to 1.5 times its memory limit", async () => {
  const { close, shells, stats, Storeless, storeless } = await start();
  const large = await shells.start("b");
  large.host(Storeless, { deployment: 1 });
  await shells.run(1_000);
  for (const key of upTo(40)) await shells.until(storeless(key).fill(50_000));
  await shells.until(large.drain());
  expect(stats().bytes).toBeGreaterThan(1.4 * LIMIT);
  expect(stats().bytes).toBeLessThan(1.51 * LIMIT);
  expect(shells.log.some(({ message }) => message.includes("limits.objectBytes"))).toBe(true);
  const sizes = await shells.until(Promise.all(upTo(40).map((key) => failureOf(storeless(key).size()))));
  expect(sizes.filter((size) => (size as { resolved?: number }).resolved === 50_000)).toHaveLength(29);
  await close();
  expect(stats().bytes).toBe(0);
});

test("an object pauses new calls while replies pile up behind a slow save", async () => {
  const { holdSaves, seen, shells, stats, stored } = await start();
  await shells.until(Promise.all([stored(0).fill(20_000), stored(1).fill(0)]));
  const before = stats().bytes;
  const open = holdSaves();
  seen.runs = 0;
  const calls = upTo(50).flatMap(() => [stored(0).step(), stored(1).answer(20_000)]);
  await shells.run(1_000);
  expect(seen.runs).toBe(6);
  open();
  await shells.until(Promise.all(calls));
  expect(seen.effects).toEqual(upTo(50).map((index) => index + 1));
  expect(stats().bytes).toBe(before);
});

test("calls and object starts pause while unsaved changes fill the node's memory", async () => {
  const { holdSaves, seen, shells, stats, stored } = await start();
  for (const key of upTo(40)) await shells.until(stored(key).fill(0));
  const open = holdSaves();
  seen.runs = 0;
  const calls = upTo(40).map((key) => stored(key).fill(50_000));
  await shells.run(100);
  expect(seen.runs).toBe(10);
  expect(stats().bytes).toBeLessThan(1.1 * LIMIT);
  const [hurried, patient] = [stored(40, 2_000).size(), stored(41).size()];
  expect(await shells.until(failureOf(hurried))).toMatchObject({ ...REFUSAL, outcome: "none" });
  await shells.run(2_000);
  open();
  await shells.until(Promise.all(calls));
  expect(await shells.until(patient)).toBe(0);
  expect(stats().refusedStarts).toBe(1);
});

test("an idle object's memory use is at most twice its state's size plus 2 KiB", async () => {
  const { node, shells } = await start(1e9);
  const Cart = defineObject("cart", {
    state: () => ({ rows: [] as unknown[] }),
    calls: {
      fill(self) {
        self.state.rows = upTo(110).map((id) => ({ id, text: `${self.key} ${id}`.padEnd(80) }));
        self.after(({ rows }) => rows);
      },
    },
    reads: { count: (state) => state.rows.length },
  });
  node.host(Cart, {
    store: { claim: async () => ({ turn: 1n }), save: async () => "saved", due: async () => [] },
  });
  const memoryAfter = async (prefix: string): Promise<number> => {
    const carts = upTo(250).map((key) => node.object(Cart, prefix + key, { id: "fill" }));
    await shells.until(Promise.all(carts.map((cart) => cart.fill().then(() => cart.count()))));
    collectGarbage();
    collectGarbage();
    const { external, heapUsed } = process.memoryUsage();
    return external + heapUsed;
  };
  const before = await memoryAfter("a");
  expect(((await memoryAfter("b")) - before) / 250).toBeLessThan(2 * 10_000 + 2_048);
});

test("reads and after-save callbacks share one decoded copy of an unchanged state", async () => {
  const { node, shells } = await start();
  const states = new Set<unknown>();
  const Doc = defineObject("doc", {
    state: () => ({ rows: [1] }),
    calls: { ping: (self) => self.after((state) => states.add(state)), wait: (self) => self.alarm(1e6) },
    reads: { look: (state) => void states.add(state) },
    onAlarm() {},
  });
  node.host(Doc, { store: memoryObjects() });
  for (const id of ["a", "b"]) {
    const doc = node.object(Doc, "x", { id });
    for (const call of [doc.look, doc.ping, doc.wait]) await shells.until(call());
  }
  expect(states.size).toBe(1);
});
