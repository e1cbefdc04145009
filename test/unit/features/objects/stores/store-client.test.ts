import { expect, test } from "vitest";
import { reportWithStore } from "../../../../../src/features/objects/host/store/store-check.ts";
import { readReport } from "../../../../../src/features/objects/host-report.ts";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import { StoreBacklog, type StoreJob } from "../../../../../src/features/objects/stores/client/backlog.ts";
import { StoreRate } from "../../../../../src/features/objects/stores/client/rate.ts";
import {
  readClaim,
  readDue,
  readDueShards,
  readKeyPage,
  readStored,
} from "../../../../../src/features/objects/stores/client/replies.ts";
import {
  readTimeoutMs,
  saveTimeoutMs,
} from "../../../../../src/features/objects/stores/client/send-to-store.ts";
import { StoreClient } from "../../../../../src/features/objects/stores/client/store-client.ts";
import { StoreWindow } from "../../../../../src/features/objects/stores/client/window.ts";
import { DamagedError } from "../../../../../src/features/objects/stores/damage.ts";
import { StoreDeadline } from "../../../../../src/features/objects/stores/deadline.ts";
import { ByteBudget } from "../../../../../src/kernel/memory/byte-budget.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const jobOf = (parts: Partial<StoreJob<unknown>>): StoreJob<unknown> => ({
  isRetry: false,
  isWanted: () => true,
  bytes: () => 0,
  timeoutMs: () => 5_000,
  send: () => undefined,
  read: (reply) => reply,
  ...parts,
});
const never = () => new Promise<never>(() => undefined);

function setUp(storeRequests = 100) {
  const shells = new Shells("store client");
  const store = { due: async (): Promise<unknown> => [] };
  const limits = { storeRequests, storeBytes: 1_000 };
  const client = new StoreClient(
    store as unknown as ObjectStore,
    shells.clock,
    new SeededRandom("1"),
    limits,
  );
  const report = { active: 0, awaited: { shards: 0, forMs: 0 }, failing: [] };
  const check = async () =>
    readReport(
      await shells.until(reportWithStore(report, { type: "t", store: client }, shells.clock, undefined)),
    )?.storeFailure;
  const fail = async (queue: "loads" | "saves", times: number, error = new Error("full")) => {
    for (let sent = 0; sent < times; sent += 1)
      await shells.until(client[queue].submit(jobOf({ send: () => Promise.reject(error) })));
  };
  return { check, client, fail, shells, store };
}

test.each([
  ["loads", "load"],
  ["saves", "save"],
] as const)(
  "three consecutive failed %s are reported as a store problem for 10 s",
  async (queue, request) => {
    const { check, client, fail, shells } = setUp();
    await fail(queue, 2);
    await shells.until(client[queue].submit(jobOf({})));
    await fail(queue, 3, new DamagedError("one object"));
    await fail(queue, 2);
    expect(await check()).toBeUndefined();
    await fail(queue, 1);
    await shells.run(9_900);
    expect(await check()).toEqual({ request, reason: "full" });
    await shells.run(100);
    expect(await check()).toBeUndefined();
  },
);

test("a store's failed saves no longer appear as a health problem once the outage is over", async () => {
  const { check, fail, store } = setUp();
  store.due = () => Promise.reject(new Error("away"));
  await fail("saves", 3);
  expect(await check()).toEqual({ request: "check", reason: "away" });
  store.due = () => Promise.reject(new DamagedError("one object"));
  expect(await check()).toBeUndefined();
});

test("timed-out saves no longer appear as a health problem once the store answers them", async () => {
  const { check, client, shells } = setUp();
  const job = jobOf({ send: () => pause(shells.clock, 9_000) });
  await shells.until(Promise.all([1, 2, 3].map(() => client.saves.submit({ ...job }))));
  expect(await check()).toMatchObject({ request: "save" });
  await shells.run(4_100);
  expect(await check()).toBeUndefined();
});

test("a store health check that times out counts as a failure unless other requests succeed", async () => {
  const { check, client, shells, store } = setUp();
  store.due = never;
  void client.loads.submit(jobOf({ send: () => pause(shells.clock, 1_000) }));
  expect(await check()).toBeUndefined();
  expect(await check()).toEqual({ request: "check", reason: "The store did not answer within 3000 ms." });
});

test("a store request releases its concurrency slot whether it is answered, rejected or lost", async () => {
  const { client, shells } = setUp(2);
  const ends = [() => pause(shells.clock, 10), () => Promise.reject(new Error("no")), never];
  const sentAtMs: number[] = [];
  const sent = [...ends, ...ends].map((end) => {
    const send = () => sentAtMs.push(shells.clock.now().monotonicMs) && end();
    return client.saves.submit(jobOf({ bytes: () => 600, send }));
  });
  expect(sentAtMs).toHaveLength(1);
  await shells.until(Promise.all(sent), 11_000);
  await shells.run(100);
  expect([sentAtMs.length, client.saves.isIdle, shells.clock.pending]).toEqual([6, true, 0]);
});

test("the store request queue alternates between retries and first attempts", () => {
  const backlog = new StoreBacklog(new ByteBudget("storeBytes", 1_000), 10);
  const names = new Map<unknown, string>();
  const dropped: string[] = [];
  const add = (name: string, parts: Partial<StoreJob<unknown>> = {}): StoreJob<unknown> => {
    const job = jobOf(parts);
    names.set(job, name);
    backlog.add({ job, sinceMs: 0, resolve: () => dropped.push(name) });
    return job;
  };
  add("unwanted", { isWanted: () => false });
  const [, resumed] = ["x", "y", "z"].map((name) => add(name, { isAbandonedAt: () => true }));
  const [a, b] = [..."abcdefgh"].map((name) => add(name));
  for (const name of "RS") add(name, { isRetry: true });
  backlog.prune(0);
  backlog.resume(resumed as StoreJob<unknown>);
  expect([dropped, backlog.ahead(a?.position), Math.floor(backlog.ahead(b?.position))]).toEqual([
    ["unwanted"],
    0,
    1,
  ]);
  const order = Array.from({ length: backlog.length }, () => names.get(backlog.take(1)?.job));
  expect([order.join(""), backlog.length, backlog.ahead()]).toEqual(["xRaSbcdefgzhy", 0, 0]);
});

test("the store concurrency limit grows with demand, shrinks on delays and failures, and stays in bounds", () => {
  const window = new StoreWindow(300);
  const load = (requests: number) => ({ own: requests, all: requests });
  const sizeAfter = (change: () => void, times = 1): number => {
    for (let done = 0; done < times; done += 1) change();
    return window.size;
  };
  expect(sizeAfter(() => window.answered(1, load(1), 0))).toBe(32);
  expect(sizeAfter(() => window.answered(1, load(1), 32))).toBe(33);
  expect(sizeAfter(() => window.expectHighLatency())).toBe(256);
  expect(sizeAfter(() => window.answered(1, load(1), 32), 100)).toBe(300);
  expect(sizeAfter(() => window.answered(1_000, load(200), 200))).toBe(62);
  expect(sizeAfter(() => window.rejected(20))).toBe(61);
  expect(sizeAfter(() => window.rejected(20))).toBe(19);
  expect(sizeAfter(() => window.answered(1, load(1), 19))).toBe(19);
  expect(sizeAfter(() => window.timedOut(), 100)).toBe(8);
  expect(sizeAfter(() => window.answeredLate())).toBe(9);
  expect(sizeAfter(() => window.idle())).toBe(32);
});

test("a store counts as saturated after 200 ms of slow replies, and recovers after 1 s without any", () => {
  const rate = new StoreRate();
  const perMsAfter = (ticks: number, isDelayed: boolean): number | undefined => {
    for (let tick = 0; tick < ticks; tick += 1) {
      for (let reply = 0; reply < (isDelayed ? 5 : 1); reply += 1) rate.answered(isDelayed);
      rate.tick(50, 1);
    }
    return rate.perMs;
  };
  expect([perMsAfter(4, true), perMsAfter(1, false), perMsAfter(4, true)]).toEqual(Array(3).fill(undefined));
  expect(perMsAfter(1, true)).toBeCloseTo(0.1);
  expect(perMsAfter(20, false)).toBeDefined();
  expect(perMsAfter(1, false)).toBeUndefined();
});

test("store request deadlines double after each timeout, up to a limit", () => {
  expect([0, 1, 9].map(readTimeoutMs)).toEqual([5_000, 10_000, 60_000]);
  expect([0, 1, 9].map((timeouts) => saveTimeoutMs(timeouts, 1_000_000))).toEqual([6_000, 12_000, 52_000]);
});

test.each<[string, () => boolean, number]>([
  ["goes on for ever", () => true, 600_000],
  ["makes no progress", () => false, 1_000],
  ["throws when asked for its progress", () => JSON.parse(""), 1_000],
])("a data transfer to the object store that %s is eventually aborted", (_, isProgressing, afterMs) => {
  const clock = new VirtualClock();
  const errors: Error[] = [];
  const deadline = new StoreDeadline(clock, 1_000, (error) => errors.push(error));
  deadline.extendWhile(isProgressing);
  clock.advanceBy(afterMs - 1);
  expect(errors).toEqual([]);
  clock.advanceBy(1);
  expect([deadline.signal.reason, clock.pending]).toEqual([errors[0], 0]);
  expect(errors[0]?.message).toContain(`${afterMs} ms`);
});

test("a store may return numbers as strings and null for missing values, as SQL drivers do", () => {
  const state = new Uint8Array(1);
  expect(readStored({ version: "2", alarmMs: "1.5", state })).toEqual({ version: 2, alarmMs: 1.5, state });
  expect(readClaim({ turn: 1n, record: { version: 1, alarmMs: null, state } })).toEqual({
    turn: 1n,
    record: { version: 1, state },
  });
  expect(readKeyPage({ keys: ["a"], next: null }, { prefix: "", limit: 1 })).toEqual({
    keys: ["a"],
    unreadable: [],
  });
});

test("a malformed list from a store causes an error", () => {
  const pages = [
    {},
    { keys: [1] },
    { keys: ["a", "b"] },
    ...[1, "", "same"].map((next) => ({ keys: [], next })),
  ];
  for (const page of pages)
    expect(() => readKeyPage(page, { prefix: "", limit: 1, after: "same" })).toThrow("store.list() returned");
  for (const shards of [{}, [-1], [1_024], [0.5]])
    expect(() => readDueShards(shards)).toThrow("store.dueShards() returned");
  expect([...readDueShards([0, 1_023])]).toEqual([0, 1_023]);
  expect(() => readStored(null)).toThrow("store.read() returned");
  expect(() => readDue({})).toThrow("store.due() returned an object");
  expect(readDue([{ key: 1 }, { key: "a" }])).toEqual({ keys: ["a"], error: expect.any(Error) });
});

test("a store request's signal is aborted on timeout, but not after a reply", async () => {
  const { client, shells } = setUp();
  const signals: AbortSignal[] = [];
  for (const end of [never, () => undefined])
    void client.loads.submit(jobOf({ send: ({ signal }) => signals.push(signal) && end() }));
  await shells.run(6_000);
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, false]);
});
