import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../../src/features/objects/stores/memory.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import type { NodeOptions } from "../../../../../../src/node/options.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { useShortStacks } from "../../../../short-stacks.ts";

useShortStacks();

const NEVER = new Promise<never>(() => undefined);
const REFUSED = "timeoutMs none";

type Method = "claim" | "save";
/** Delays or fails one request. */
type Behaviour = (method: Method) => Promise<unknown> | undefined;

/** Starts one node with `active` objects, and a store that is fast until a test sets `store.behaviour`. */
async function start(active: number, limits: NodeOptions["limits"] = {}) {
  const shells = new Shells("store overload");
  const node = await shells.start("a", { limits });
  const inner = memoryObjects();
  const seen = { claim: 0, save: 0, inFlight: 0, mostInFlight: 0, ran: 0 };
  const ask = async <T>(method: Method, run: () => Promise<T>): Promise<T> => {
    if (store.behaviour === undefined) return run();
    seen[method] += 1;
    seen.inFlight += 1;
    seen.mostInFlight = Math.max(seen.mostInFlight, seen.inFlight);
    try {
      await store.behaviour(method);
    } finally {
      seen.inFlight -= 1;
    }
    return run();
  };
  const store: ObjectStore & { behaviour?: Behaviour } = {
    claim: (...given) => ask("claim", () => inner.claim(...given)),
    save: (...given) => ask("save", () => inner.save(...given)),
    due: (...given) => inner.due(...given),
  };
  const define = (type: string) =>
    defineObject(type, {
      state: () => ({ count: 0, text: "" }),
      calls: {
        add(self, length = 0) {
          seen.ran += 1;
          self.state.text = "x".repeat(length);
          return ++self.state.count;
        },
        leave(self) {
          self.state.count = 1;
          self.end();
        },
        get: (self) => self.state.count,
      },
      reads: { count: (state) => state.count },
    });
  const Counter = define("counter");
  node.host(Counter, { store });
  const counter = (key: number, timeoutMs = 5_000) => node.object(Counter, `${key}`, { timeoutMs });
  const nowMs = (): number => shells.clock.now().monotonicMs;
  const sleep = (ms: number) => pause(shells.clock, ms);
  /** Counts how often each result occurred. */
  const tally = async (calls: readonly Promise<unknown>[]) => {
    const results: Record<string, number> = {};
    for (const result of await shells.until(Promise.all(calls.map(resultOf))))
      results[result] = (results[result] ?? 0) + 1;
    return results;
  };
  const burst = (count: number, timeoutMs?: number, length?: number) =>
    Array.from({ length: count }, (_, key) => counter(key, timeoutMs).add(length));
  for (let key = 0; key < active; key += 100)
    await tally(Array.from({ length: Math.min(100, active - key) }, (_, more) => counter(key + more).add()));
  seen.ran = 0;
  /** Simulates a pool of `size` connections, each of which serves one request at a time. */
  const pool = (size: number, latencyMs: number): Behaviour => {
    const freeAtMs = new Array<number>(size).fill(0);
    let requests = 0;
    return () => {
      const index = requests++ % size;
      const doneAtMs = Math.max(freeAtMs[index] ?? 0, nowMs()) + latencyMs;
      freeAtMs[index] = doneAtMs;
      return sleep(doneAtMs - nowMs());
    };
  };
  /** Rejects requests beyond a concurrency limit. */
  const throttled =
    (size: number, latencyMs: number): Behaviour =>
    () =>
      seen.inFlight > size ? Promise.reject(new Error("Slow down")) : sleep(latencyMs);
  return { burst, counter, define, node, pool, seen, shells, sleep, store, tally, throttled };
}

function resultOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "answered",
    ({ code, limit, outcome }) => `${limit ?? code} ${outcome}`,
  );
}

test.each([
  [100, 700],
  [20, 200],
  [5, 100],
])(
  "a burst of calls needs one save per object when the store does %i saves a second",
  async (perSecond, objects) => {
    const { burst, pool, seen, store, tally } = await start(objects);
    store.behaviour = pool(1, 1_000 / perSecond);
    expect(await tally(burst(objects, (objects / perSecond) * 1_100))).toEqual({ answered: objects });
    expect(seen.save).toBe(objects);
    expect(seen.mostInFlight).toBeLessThan(200);
  },
);

test("a steady stream of object calls is not refused while the store keeps up", async () => {
  const { counter, pool, shells, store, tally } = await start(200);
  store.behaviour = pool(1, 25);
  const calls = [];
  for (let key = 0; key < 200; key += 1) {
    calls.push(counter(key).add());
    await shells.run(4);
  }
  expect(await tally(calls)).toEqual({ answered: 200 });
});

test("a store with a high latency gets many requests at once", async () => {
  const { burst, sleep, store, tally } = await start(1_000);
  store.behaviour = () => sleep(2_000);
  expect(await tally(burst(1_000))).toEqual({ answered: 1_000 });
});

test("a store that rejects under load is not flooded", async () => {
  const { burst, seen, store, tally, throttled } = await start(600);
  store.behaviour = throttled(10, 100);
  expect(await tally(burst(600, 12_000))).toEqual({ answered: 600 });
  expect(seen.save).toBeLessThan(600 * 1.3);
});

test("a store gets few requests while it hangs, and is used again once it recovers", async () => {
  const { burst, counter, seen, shells, store, tally } = await start(600);
  store.behaviour = () => NEVER;
  await tally(burst(600));
  await shells.run(15_000);
  expect(seen.save).toBeLessThan(350);
  store.behaviour = () => undefined;
  expect(await tally([counter(599, 1_500).add(), counter(600, 1_500).add()])).toEqual({ answered: 2 });
  expect(await tally(burst(600, 25_000))).toEqual({ answered: 600 });
});

test("saves are not repeated while the store catches up after a stall", async () => {
  const { burst, pool, seen, sleep, store, tally } = await start(400);
  const [stall, serve] = [sleep(20_000), pool(1, 50)];
  store.behaviour = (method) => stall.then(() => serve(method));
  expect(await tally(burst(400, 50_000))).toEqual({ answered: 400 });
  expect(seen.save).toBeLessThan(400 * 1.15);
});

test("a single lost save is retried on time while other saves succeed", async () => {
  const { counter, seen, shells, sleep, store } = await start(2);
  store.behaviour = () => (seen.save === 1 ? NEVER : sleep(100));
  const lost = resultOf(counter(0, 5_500).add());
  for (let call = 0; call < 60; call += 1) await shells.until(counter(1).add());
  expect(await lost).toBe("answered");
});

test("a burst of saves delays neither loads nor calls that change nothing", async () => {
  const { burst, counter, pool, shells, store, tally } = await start(1_001);
  await shells.until(counter(1_001).leave());
  store.behaviour = pool(1, 10);
  const saves = burst(1_000, 30_000);
  await shells.run(2_000);
  const others = [counter(1_001, 3_000).count(), counter(1_000, 100).get()];
  expect(await tally(others)).toEqual({ answered: 2 });
  expect(await tally(saves)).toEqual({ answered: 1_000 });
});

test("a node rejects calls for store overload only after one call has timed out", async () => {
  const { burst, counter, pool, seen, shells, store, tally } = await start(500);
  store.behaviour = pool(1, 20);
  const saves = burst(400, 30_000);
  await shells.run(1_000);
  expect(await tally([counter(400, 1_000).add()])).toEqual({ "TIMEOUT unknown": 1 });
  await shells.run(60);
  expect(await tally([counter(401, 1_000).add()])).toEqual({ [REFUSED]: 1 });
  const patient = counter(402, 2_000).add();
  await shells.run(100);
  store.behaviour = pool(100, 1);
  expect(await tally([patient, ...saves])).toEqual({ answered: 401 });
  expect(seen.ran).toBe(401);
});

test("a call queued behind a slow store still runs after the call ahead of it times out", async () => {
  const { burst, counter, pool, shells, store, tally } = await start(450);
  store.behaviour = pool(1, 20);
  const saves = burst(400, 30_000);
  await shells.run(1_000);
  // The time offsets cover each order in which the queue and the admission control can notice the timeout.
  const hurried: Promise<unknown>[] = [];
  for (let key = 400; key < 420; key += 1) {
    hurried.push(resultOf(counter(key, 1_000).add()));
    saves.push(counter(key, 30_000).add());
    await shells.run(7);
  }
  expect(await tally(saves)).toEqual({ answered: 420 });
  await shells.until(Promise.all(hurried));
});

test("saves do not wait behind a burst of loads, and abandoned loads are not sent", async () => {
  const { counter, pool, seen, shells, store, tally } = await start(1);
  store.behaviour = pool(1, 20);
  for (let key = 1; key < 1_000; key += 1) void resultOf(counter(key).count());
  await shells.run(1_000);
  expect(await tally([counter(0, 2_000).add()])).toEqual({ answered: 1 });
  await shells.run(20_000);
  expect(seen.claim).toBeLessThan(300);
});

test("background saves have lower priority than new calls, but are still written", async () => {
  const { burst, counter, pool, seen, shells, store, tally } = await start(200);
  store.behaviour = pool(1, 100);
  await tally(burst(199, 1_000));
  await shells.run(9_000);
  expect(await tally([counter(199, 2_000).add(), counter(198, 2_000).add()])).toEqual({ answered: 2 });
  await shells.run(11_000);
  expect(seen.save).toBe(200);
});

test("object types that share a store share its limits", async () => {
  const { burst, define, node, seen, sleep, store, tally } = await start(0, { storeRequests: 4 });
  const Other = define("other");
  node.host(Other, { store });
  store.behaviour = (method) => (method === "save" ? sleep(100) : undefined);
  const others = Array.from({ length: 20 }, (_, key) => node.object(Other, `${key}`).add());
  await tally([...burst(20), ...others]);
  seen.mostInFlight = 0;
  const again = Array.from({ length: 20 }, (_, key) => node.object(Other, `${key}`).add());
  expect(await tally([...burst(20), ...again])).toEqual({ answered: 40 });
  expect(seen.mostInFlight).toBe(4);
});

test("the total size of saves in flight is limited", async () => {
  const { burst, seen, sleep, store, tally } = await start(20, { storeBytes: 350_000 });
  store.behaviour = () => sleep(100);
  expect(await tally(burst(20, 5_000, 100_000))).toEqual({ answered: 20 });
  expect(seen.mostInFlight).toBe(3);
});

test("a very large save is not starved by a stream of small saves", async () => {
  const { counter, shells, sleep, store, tally } = await start(5, { storeBytes: 500_000, storeRequests: 64 });
  store.behaviour = () => sleep(100);
  let isBusy = true;
  const keepSaving = async (key: number) => {
    await sleep(25 * key);
    while (isBusy) await counter(key).add();
  };
  const others = [1, 2, 3, 4].map(keepSaving);
  await shells.run(500);
  expect(await tally([counter(0).add(1_200_000)])).toEqual({ answered: 1 });
  isBusy = false;
  await shells.until(Promise.all(others));
});

test("a drain writes the saves that are still queued", async () => {
  const { burst, define, node, pool, shells, store, tally } = await start(0);
  const serve = pool(1, 20);
  store.behaviour = (method) => (method === "save" ? serve(method) : undefined);
  const calls = burst(300, 20_000);
  await shells.run(500);
  await shells.until(node.drain());
  expect(await tally(calls)).toEqual({ answered: 300 });
  const [next, Counter] = [await shells.start("b"), define("counter")];
  next.host(Counter, { store });
  expect(await shells.until(next.object(Counter, "299").count())).toBe(1);
});

test.each([
  ["5 saves a second", 5, "save", 1],
  ["20 saves a second on 4 connections", 20, "save", 4],
  ["20 saves a second (the store rejects the excess)", 20, "reject", 10],
  ["10 loads a second", 10, "claim", 1],
  ["20 loads and saves a second", 10, "both", 1],
] as const)(
  "every call is answered or refused when the load is ten times the store's capacity of %s",
  async (_, perSecond, slow, size) => {
    const { counter, pool, seen, shells, store, tally, throttled } = await start(0);
    const latencyMs = (size * 1_000) / perSecond / (slow === "both" ? 2 : 1);
    const serve = (slow === "reject" ? throttled : pool)(size, latencyMs);
    store.behaviour = (method) =>
      slow === "both" || method === (slow === "claim" ? "claim" : "save") ? serve(method) : undefined;
    const calls: Promise<unknown>[] = [];
    for (let step = 0; step < 200; step += 1) {
      for (let call = 0; call < perSecond; call += 1) calls.push(counter(calls.length).add());
      for (const call of calls.slice(-perSecond)) call.catch(() => undefined);
      await shells.run(100);
    }
    const { answered = 0, [REFUSED]: refused = 0 } = await tally(calls);
    expect(answered).toBeGreaterThan(perSecond * 20 * 0.9);
    expect(refused).toBeGreaterThan(calls.length * 0.8);
    expect(seen.ran).toBeLessThanOrEqual(calls.length - refused);
    // The changes that were made before the overload was noticed still have to be saved.
    await shells.run(10_000);
    expect(await tally([counter(-1, 1_000).add()])).toEqual({ answered: 1 });
  },
);
