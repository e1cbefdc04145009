import { expect, test, vi } from "vitest";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import { StoreBacklog, type StoreJob } from "../../../../../src/features/objects/stores/client/backlog.ts";
import { StoreProgress } from "../../../../../src/features/objects/stores/client/progress.ts";
import { StoreRate } from "../../../../../src/features/objects/stores/client/rate.ts";
import { StoreClient } from "../../../../../src/features/objects/stores/client/store-client.ts";
import { StoreWindow } from "../../../../../src/features/objects/stores/client/window.ts";
import { ByteBudget } from "../../../../../src/kernel/memory/byte-budget.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import type { Clock } from "../../../../../src/kernel/time/clock.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";
import { MIB, settle } from "../states/states-fakes.ts";

type Parts = Partial<StoreJob<unknown>>;

const jobOf = (parts: Parts = {}): StoreJob<unknown> => ({
  ...{ isRetry: false, isWanted: () => true, bytes: () => 0, timeoutMs: () => 600_000 },
  ...{ send: () => undefined, read: (reply: unknown) => reply, ...parts },
});

/** Sets up a store that holds each request until the test settles it. `lag.ms` passes without any timer firing. */
function setUp(storeRequests: number) {
  const timers = new VirtualClock();
  const lag = { ms: 0 };
  const clock: Clock = {
    now: () => ({ wallMs: 0, monotonicMs: timers.now().monotonicMs + lag.ms }),
    after: (ms, run) => timers.after(ms, run),
    endOfTurn: (run) => timers.endOfTurn(run),
  };
  const client = new StoreClient({} as ObjectStore, clock, new SeededRandom("1"), {
    storeRequests,
    storeBytes: 1_000,
  });
  const sent: { resolve(reply?: unknown): void; reject(error: Error): void }[] = [];
  const send = () => new Promise((resolve, reject) => sent.push({ resolve, reject }));
  const submit = (count: number, parts: Parts = {}, queue = client.saves): void => {
    for (let left = count; left > 0; left -= 1) void queue.submit(jobOf({ send, ...parts }));
  };
  const run = async (ms: number): Promise<void> => {
    await settle();
    timers.advanceBy(ms);
    await settle();
  };
  const answer = async (index: number, afterMs: number): Promise<void> => {
    await run(afterMs);
    sent[index]?.resolve();
    await settle();
  };
  return { answer, client, lag, run, sent, submit };
}

function tick(rate: StoreRate, times: number, delayed: number, onTime = 0): void {
  for (let left = times; left > 0; left -= 1) {
    for (let reply = 0; reply < delayed + onTime; reply += 1) rate.answered(reply < delayed);
    rate.tick(50, 1);
  }
}

test.each([
  ["right", 0, 100],
  ["100 ms", 100, 150],
])(
  "an event loop stall does not count as store latency if the reply arrives %s after it",
  async (_when, afterMs, baseMs) => {
    const { answer, client, lag, submit } = setUp(8);
    submit(1);
    lag.ms = 3_000;
    await answer(0, afterMs);
    expect(client.saves.baseMs).toBe(baseMs);
  },
);

test("timeouts lower the limit on concurrent store requests, and late replies raise it again", async () => {
  const { client, run, sent, submit } = setUp(32);
  submit(100, { timeoutMs: () => 100 });
  await run(100);
  expect(sent).toHaveLength(32 + 8);
  for (const request of sent.slice(0, 4)) request.resolve();
  await run(50);
  expect([sent.length, client.answeredAtMs]).toEqual([32 + 12, 100]);
});

test.each([
  ["do not lower a store's concurrency limit if it replied within the last second", 999, 32],
  ["lower a store's concurrency limit once it has not replied for a second", 1_000, 8],
])("timeouts %s", async (_claim, ms, limit) => {
  const { answer, run, sent, submit } = setUp(32);
  submit(100, { timeoutMs: () => ms });
  await answer(0, 0);
  await run(ms);
  expect(sent).toHaveLength(33 + limit);
});

test("the limit on concurrent store requests falls back to 32 after a burst", async () => {
  const { run, sent, submit } = setUp(300);
  submit(40);
  await run(250);
  for (const request of sent.splice(0)) request.resolve();
  await run(0);
  submit(100);
  expect(sent).toHaveLength(32);
});

test.each<[string, number, Parts]>([
  ["no request is waiting", 32, {}],
  ["the requests are retries", 100, { isRetry: true }],
])("a slow first reply does not raise a store's concurrency limit if %s", async (_label, count, parts) => {
  const { run, sent, submit } = setUp(300);
  submit(count, parts);
  await run(300);
  submit(100, parts);
  expect(sent).toHaveLength(32);
});

test("a node slows down its requests to a store that rejects many of them", async () => {
  const { client, run, sent, submit } = setUp(32);
  submit(32);
  for (const request of sent) request.reject(new Error("busy"));
  await run(300);
  expect(client.saves.isIdle).toBe(false);
  await run(50);
  expect(client.saves.isIdle).toBe(true);
});

test("a retry waits at most a minute for a slow store to work off its backlog", async () => {
  const { answer, sent, submit } = setUp(8);
  const send = vi.fn();
  const replyLate = async (): Promise<void> => {
    submit(1, { timeoutMs: () => 100 });
    await answer(sent.length - 1, 500);
  };
  await replyLate();
  submit(1, { isRetry: true, send });
  for (let round = 0; round < 120; round += 1) await replyLate();
  expect(send).not.toHaveBeenCalled();
  await replyLate();
  expect(send).toHaveBeenCalledOnce();
});

test("a store reply counts as slow if it takes longer than twice the baseline latency plus 100 ms", async () => {
  const { answer, client, submit } = setUp(32);
  const answered = vi.spyOn(client.saves.rate, "answered");
  submit(20);
  for (const [index, afterMs] of [
    [0, 10],
    [19, 110],
    [18, 1],
  ] as const)
    await answer(index, afterMs);
  expect(answered.mock.calls.flat()).toEqual([false, false, true]);
});

test("a store request's queueing delay signals overload only if more requests are waiting behind it", async () => {
  const { answer, client, submit } = setUp(1);
  const answered = vi.spyOn(client.saves.rate, "answered");
  submit(5);
  for (let index = 0; index < 5; index += 1) await answer(index, 100);
  expect(answered.mock.calls.flat()).toEqual([false, false, false, true, false]);
});

test("a node waits twice a store's usual latency before probing the silent store with an extra request", async () => {
  const { answer, run, sent, submit } = setUp(300);
  submit(1);
  await answer(0, 2_000);
  submit(100, { isRetry: true });
  await run(3_950);
  expect(sent).toHaveLength(33);
  await run(50);
  expect(sent).toHaveLength(34);
});

test.each(["loads", "saves", "searches"] as const)(
  "the store client's in-flight metrics count %s until the store replies",
  async (queue) => {
    const { answer, client, submit } = setUp(10);
    const gauges = () => {
      const sums: Record<string, number> = {};
      const add = (amounts: Record<string, number>): void => {
        for (const [name, amount] of Object.entries(amounts)) sums[name] = (sums[name] ?? 0) + amount;
      };
      client.readGauges({ counts: add, holds: add, releases: add });
      return sums;
    };
    submit(1, { bytes: () => 600 }, client[queue]);
    // Each is reported twice: as a running total and as a recount.
    expect(gauges()).toEqual({ storeRequests: 2, storeBytes: 1_200 });
    await answer(0, 30);
    expect([gauges(), client.answeredAtMs]).toEqual([{ storeRequests: 0, storeBytes: 0 }, 30]);
  },
);

test.each([
  ["loads", { load: true, save: false }],
  ["saves", { load: false, save: true }],
] as const)(
  "an object call is admitted only if the store %s it needs can finish before its timeout",
  async (queue, kinds) => {
    const { answer, client, submit } = setUp(2);
    const needs = { ...kinds, savePlace: undefined, hasWaited: false };
    const others = { ...needs, load: kinds.save, save: kinds.load };
    submit(10, {}, client[queue]);
    await answer(0, 40);
    tick(client[queue].rate, 5, 5);
    for (let refusal = 0; refusal < 9; refusal += 1) client.countRefusal(others);
    // Ten requests take 100 ms, of which 60 ms are delay. It may use 95% of the spare time, or 70% under overload.
    expect([103, 104].map((ms) => client.isInTime(ms, needs))).toEqual([false, true]);
    expect(client.isInTime(1, others)).toBe(true);
    for (let refusal = 0; refusal < 9; refusal += 1) client.countRefusal(needs);
    expect([125, 126].map((ms) => client.isInTime(ms, needs))).toEqual([false, true]);
  },
);

test("a node checks whether a caller will time out before an overloaded store is expected to reply", () => {
  const { client, submit } = setUp(8);
  const isAbandonedAt = vi.fn((_atMs: number) => false);
  submit(3);
  tick(client.saves.rate, 5, 5);
  submit(1, { isAbandonedAt });
  expect(isAbandonedAt.mock.calls).toEqual([[expect.closeTo(30)]]);
});

function backlogOf(jobs: Record<string, Parts>, usedBytes = 0) {
  const bytes = new ByteBudget("storeBytes", 1_000);
  bytes.take(usedBytes);
  const backlog = new StoreBacklog(bytes, 10);
  const named = Object.entries(jobs).map(([name, parts]) => Object.assign(jobOf(parts), { name }));
  for (const job of named) backlog.add({ job, sinceMs: 5, resolve: () => undefined });
  const takeAll = (retriesFromMs = 6): string => {
    const job = backlog.take(retriesFromMs)?.job;
    return job === undefined ? "" : named.find((one) => one === job)?.name + takeAll(retriesFromMs);
  };
  return { backlog, bytes, named, takeAll };
}

const sized = (bytes: number): Parts => ({ bytes: () => bytes });

test.each([
  ["of exactly 1 MiB keeps its place ahead of smaller ones", MIB, "Labc"],
  ["larger than 1 MiB lets one smaller request go first", MIB + 1, "aLbc"],
])("a queued store request %s", (_claim, bytes, order) => {
  expect(backlogOf({ L: sized(bytes), a: {}, b: {}, c: {} }).takeAll(0)).toBe(order);
});

test("only small store requests overtake a large one that is blocked by the limit on bytes in flight", () => {
  const { bytes, takeAll } = backlogOf({ L: sized(2 * MIB), a: {}, b: sized(10), c: sized(11) }, 500);
  expect(takeAll()).toBe("ab");
  bytes.release(500);
  expect(takeAll()).toBe("Lc");
});

test("a postponed retry does not block the low-priority store requests queued behind it", () => {
  const { backlog, takeAll } = backlogOf({
    R: { isRetry: true },
    x: { isAbandonedAt: () => true },
    y: { isAbandonedAt: () => true },
  });
  backlog.prune(0);
  expect([takeAll(5), takeAll(6)]).toEqual(["xy", "R"]);
});

test("the store's request queue sends neither obsolete retries nor duplicates", () => {
  const { backlog, named, takeAll } = backlogOf({ R: { isRetry: true, isWanted: () => false }, a: {} });
  backlog.prune(0);
  backlog.resume(named[1] as StoreJob<unknown>);
  expect(takeAll()).toBe("a");
});

test.each([
  [2, 20],
  [5, 23],
])("%i abandoned store requests add only about a tenth to a new request's estimated wait", (count, ahead) => {
  const jobs = Array.from({ length: count + 18 }, (_, index) => [
    `job ${index}`,
    { isAbandonedAt: () => index < count },
  ]);
  const { backlog } = backlogOf(Object.fromEntries(jobs));
  backlog.prune(0);
  expect([backlog.length, backlog.ahead(), backlog.ahead(0)]).toEqual([ahead, 20, 0]);
});

test.each([
  ["rises fully after a slower reply at the same load", 100, 4, 4, 100],
  ["rises fully after a slower reply at a lower load", 100, 1, 1, 100],
  ["rises only partly if a slower reply competed with similar requests", 100, 20, 4, 20],
  ["rises only partly if a slower reply competed with other kinds of requests", 100, 4, 20, 20],
  ["does not change if higher load explains a slower reply", 20, 20, 20, 10],
  ["falls after a faster reply, even at a higher load", 5, 20, 20, 5],
])("a store's estimated baseline latency %s", (_label, tookMs, own, all, baseMs) => {
  const window = new StoreWindow(100);
  window.answered(10, { own: 4, all: 4 }, 0);
  window.answered(tookMs, { own, all }, 0);
  expect(window.baseMs).toBe(baseMs);
});

test.each([
  ["grows by one if requests wait at most 300 ms in the store", 320, 1, 33],
  ["grows to match demand if requests wait at most 300 ms in the store", 320, 50, 51],
  ["does not grow if requests wait over 300 ms in the store", 321, 50, 32],
])("a store's concurrency limit %s", (_claim, tookMs, needed, size) => {
  const window = new StoreWindow(100);
  window.answered(10, { own: 1, all: 1 }, 0);
  window.answered(tookMs, { own: 50, all: 50 }, needed);
  expect(window.size).toBe(size);
});

test("a store's concurrency limit grows again once fewer than 5% of requests are rejected", () => {
  const window = new StoreWindow(100);
  for (const _ of "ab") window.rejected(32);
  const sizes = Array.from({ length: 7 }, () => {
    window.answered(1, { own: 1, all: 1 }, 1);
    return window.size;
  });
  expect(sizes).toEqual([...Array(6).fill(30), 31]);
});

test("a store counts as saturated only after most of its replies have been slow for a while", () => {
  const rate = new StoreRate();
  tick(rate, 9, 2, 2);
  tick(rate, 1, 3, 2);
  tick(rate, 9, 0);
  expect(rate.perMs).toBeUndefined();
  tick(rate, 1, 3, 2);
  expect(rate.perMs).toBeDefined();
});

test("resetting a store's throughput estimate clears the recorded call refusals and slow replies", () => {
  const rate = new StoreRate();
  tick(rate, 5, 5);
  for (const _ of "abcde") rate.refused();
  expect(rate.isOverloaded).toBe(true);
  rate.reset();
  tick(rate, 1, 0, 1);
  expect(rate.isOverloaded).toBe(false);
  tick(rate, 4, 5);
  rate.reset();
  tick(rate, 1, 5);
  expect(rate.perMs).toBeUndefined();
});

test.each([
  ["a fast", "one second", 1, 1_000],
  ["a slow", "three round trips", 2_000, 6_000],
])("%s store's throughput is averaged over %s", (_store, _period, baseMs, averageMs) => {
  const rate = new StoreRate();
  tick(rate, 5, 5);
  const keptMs = [0, 1, 2, 3].reduce((sum, age) => sum + 50 * Math.exp(-age / 20), 0) / Math.E;
  rate.tick(averageMs, baseMs);
  expect(rate.perMs).toBeCloseTo((0.1 * keptMs) / (keptMs + averageMs), 8);
});

test("the time of a store's latest reply is recorded at most once per 250 ms", () => {
  const progress = new StoreProgress();
  const seen = [0, 249, 250].map((atMs) => {
    progress.answered(progress.next(), atMs);
    return progress.lastBeforeMs(9);
  });
  expect(seen).toEqual([0, 0, 250]);
});
