import { expect, test } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import type { ObjectStore, StoreRequest } from "../../../../../src/features/objects/store.ts";
import { CachedCheck } from "../../../../../src/features/objects/stores/cached-check.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { failureOf, startCluster } from "../cluster.ts";

const Counter = defineObject("counter", {
  state: () => ({ count: 0, text: "" }),
  calls: {
    add: (self) => ++self.state.count,
    fill(self, length: number) {
      self.state.text = "x".repeat(length);
    },
  },
  reads: { count: (state) => state.count },
});

const NEVER = new Promise<never>(() => undefined);
const PATIENT = { timeoutMs: 120_000 };

/** Starts one node with an in-memory store. `change` overrides some of the store's methods. */
async function start(change: (inner: ObjectStore, sleep: (ms: number) => Promise<void>) => object) {
  const { nodes, shells } = await startCluster("store requests", "a");
  const inner = memoryObjects();
  const store: ObjectStore = {
    claim: (...given) => inner.claim(...given),
    save: (...given) => inner.save(...given),
    due: (...given) => inner.due(...given),
    ...change(inner, (ms) => pause(shells.clock, ms)),
  };
  nodes[0].host(Counter, { store });
  return { shells, node: nodes[0], counter: nodes[0].object(Counter, "x", PATIENT) };
}

test.each([
  ["claim", [5_000, 10_000, 20_000, 40_000]],
  ["save", [5_000, 10_000, 20_000, 20_000]],
] as const)(
  "a hanging %s() call to the object store is aborted, and retried with a longer deadline",
  async (method, timeouts) => {
    const requests: StoreRequest[] = [];
    const { counter, shells } = await start((inner) => ({
      [method]: (...given: unknown[]) =>
        requests.push(given.at(-1) as StoreRequest) < 4 ? NEVER : Reflect.apply(inner[method], inner, given),
    }));
    expect(await shells.until(counter.add())).toBe(1);
    await shells.run(45_000);
    expect(requests.map(({ timeoutMs }) => timeoutMs)).toEqual(timeouts);
    expect(requests.map(({ signal }) => signal.aborted)).toEqual([true, true, true, false]);
  },
);

test("a large save gets a longer deadline on its first attempt", async () => {
  const timeouts: unknown[] = [];
  const { counter, shells } = await start(
    (inner): Partial<ObjectStore> => ({
      save(...given) {
        timeouts.push(given[4]?.timeoutMs);
        return inner.save(...given);
      },
    }),
  );
  await shells.until(counter.fill(2_000_000));
  expect(timeouts).toEqual([7_000]);
});

test("a late reply to a save is accepted even if the retry hangs", async () => {
  let saves = 0;
  const { counter, shells } = await start(
    (inner, sleep): Partial<ObjectStore> => ({
      save: (...given) => (++saves > 1 ? NEVER : sleep(7_000).then(() => inner.save(...given))),
    }),
  );
  expect(await shells.until(counter.add())).toBe(1);
  await shells.run(30_000);
  expect(saves).toBe(2);
});

test("a slow-loading object still starts when every caller times out first", async () => {
  const { node, shells } = await start(
    (inner, sleep): Partial<ObjectStore> => ({
      claim: (...given) => sleep(7_000).then(() => inner.claim(...given)),
    }),
  );
  const count = () => node.object(Counter, "x", { timeoutMs: 1_000 }).count();
  for (let call = 0; call < 2; call += 1) {
    expect(await shells.until(failureOf(count()))).toBeInstanceOf(Error);
    await shells.run(10_000);
  }
  expect(await shells.until(count())).toBe(0);
});

test("an object load that has timed out still succeeds if the store replies before the retry", async () => {
  let claims = 0;
  const { counter, shells } = await start(
    (inner, sleep): Partial<ObjectStore> => ({
      claim: (...given) => (++claims > 1 ? NEVER : sleep(5_010).then(() => inner.claim(...given))),
    }),
  );
  expect(await shells.until(counter.add())).toBe(1);
  expect(claims).toBe(1);
});

test("a load is not aborted while its reply is still arriving", async () => {
  let claims = 0;
  const { counter, shells } = await start(
    (inner, sleep): Partial<ObjectStore> => ({
      claim(id, token, request) {
        claims += 1;
        request?.extendWhile?.(() => true);
        return sleep(33_000).then(() => inner.claim(id, token));
      },
    }),
  );
  expect(await shells.until(counter.count())).toBe(0);
  expect(claims).toBe(1);
});

const state = new Uint8Array([1]);
test.each([
  ["undefined", undefined, "returned undefined"],
  ["an unknown string", "Superseded", "returned a string"],
  ["an ownership number of the wrong type", { turn: 1 }, "the turn 1"],
  ["a null record", { turn: 1n, record: null }, "a record that is null"],
  ["a state that is not wrapped in a record", { turn: 1n, version: 1, state }, "a state outside of `record`"],
  [
    "a state that is a string",
    { turn: 1n, record: { version: 1, state: "\\x01" } },
    "a state that is a string",
  ],
  ["a record without a version", { turn: 1n, record: { state } }, "the version undefined"],
  [
    "an alarm time of NaN",
    { turn: 1n, record: { version: 1, alarmMs: Number.NaN, state } },
    "the alarmMs NaN",
  ],
])(
  "an object call fails and saves nothing if the store answers the load with %s",
  async (_label, reply, message) => {
    let saves = 0;
    const { counter, shells } = await start(() => ({ claim: async () => reply, save: async () => saves++ }));
    const failure = await shells.until(failureOf(counter.count()));
    expect(String((failure as Error).cause)).toContain(message);
    expect(saves).toBe(0);
  },
);

test("a save with a malformed reply is retried", async () => {
  const replies: unknown[] = [undefined, false, 1, "saved"];
  const { counter, shells } = await start(() => ({ save: async () => replies.shift() }));
  expect(await shells.until(counter.add())).toBe(1);
  expect(replies).toEqual([]);
});

test("a store's health check runs again after it times out or fails", async () => {
  const results = [() => NEVER, () => Promise.reject(new Error("refused")), () => Promise.resolve()];
  const check = new CachedCheck(() => results.shift()?.() ?? NEVER);
  const request = { timeoutMs: 10 };
  const first = check.ensure(request);
  expect(check.ensure(request)).toBe(first);
  await expect(first).rejects.toThrow("did not answer within 10 ms");
  await expect(check.ensure(request)).rejects.toThrow("refused");
  await check.ensure(request);
  expect(check.ensure(request)).toBeUndefined();
});
