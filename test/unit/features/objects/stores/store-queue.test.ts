import { expect, test } from "vitest";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import { StoreBacklog, type StoreJob } from "../../../../../src/features/objects/stores/client/backlog.ts";
import { LateReply } from "../../../../../src/features/objects/stores/client/late-reply.ts";
import { StoreProgress } from "../../../../../src/features/objects/stores/client/progress.ts";
import type { StoreRate } from "../../../../../src/features/objects/stores/client/rate.ts";
import { startRequest } from "../../../../../src/features/objects/stores/client/send-to-store.ts";
import { StoreClient } from "../../../../../src/features/objects/stores/client/store-client.ts";
import { StoreWindow } from "../../../../../src/features/objects/stores/client/window.ts";
import { ByteBudget } from "../../../../../src/kernel/memory/byte-budget.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";

const jobOf = (parts: Partial<StoreJob<unknown>> = {}): StoreJob<unknown> => ({
  isRetry: false,
  isWanted: () => true,
  bytes: () => 0,
  timeoutMs: () => 60_000,
  send: () => undefined,
  read: (reply) => reply,
  ...parts,
});

/** Sets up a store that holds each request until the test settles it. */
function setUp(storeRequests: number, loadBytes?: number) {
  const clock = new VirtualClock();
  const limits = { storeRequests, storeBytes: 100_000 };
  const client = new StoreClient({} as ObjectStore, clock, new SeededRandom("1"), limits, loadBytes);
  const sent: { resolve(reply?: unknown): void; reject(error: Error): void }[] = [];
  const send = () => new Promise((resolve, reject) => sent.push({ resolve, reject }));
  const submit = (count: number, parts: Partial<StoreJob<unknown>> = {}, queue = client.saves): void => {
    for (let left = count; left > 0; left -= 1) void queue.submit(jobOf({ send, ...parts }));
  };
  const run = async (ms: number): Promise<void> => {
    await new Promise(setImmediate);
    clock.advanceBy(ms);
    await new Promise(setImmediate);
  };
  return { client, run, sent, submit };
}

function saturate(rate: StoreRate): void {
  for (let tick = 0; tick < 5; tick += 1) {
    for (let reply = 0; reply < 5; reply += 1) rate.answered(true);
    rate.tick(50, 1);
  }
}

test("the concurrency limit for an unresponsive store rises slowly, by one request a second", async () => {
  const { run, sent, submit } = setUp(258);
  submit(300);
  const counts: number[] = [];
  for (const ms of [249, 1, 999, 1, 1_000, 2_000]) counts.push(await run(ms).then(() => sent.length));
  expect(counts).toEqual([32, 256, 256, 257, 258, 258]);
});

test.each([
  ["an answer", "resolve", 34],
  ["a rejection", "reject", 32],
] as const)(
  "a burst of store requests stays throttled after its first request gets %s",
  async (_, end, count) => {
    const { run, sent, submit } = setUp(300);
    submit(300);
    sent[0]?.[end](new Error("no"));
    await run(500);
    expect(sent).toHaveLength(count);
  },
);

test("a store request with a long deadline frees its concurrency slot after the normal timeout", async () => {
  const { run, sent, submit } = setUp(1);
  submit(2, { bytes: () => 100_000 });
  await run(5_099);
  expect(sent).toHaveLength(1);
  await run(1);
  expect(sent).toHaveLength(2);
});

test("a slow store request still counts against the concurrency limit while the store is answering older requests", async () => {
  const { run, sent, submit } = setUp(2);
  submit(4);
  await run(4_000);
  sent[0]?.resolve();
  await run(4_950);
  expect(sent).toHaveLength(3);
  await run(50);
  expect(sent).toHaveLength(4);
});

test.each([
  ["a first attempt, the request's concurrency slot is freed after a delay", false, 2],
  ["a retry, the request's concurrency slot is freed at once", true, 3],
])("when an otherwise responsive store rejects %s", async (_label, isRetry, count) => {
  const { run, sent, submit } = setUp(1);
  submit(3, { isRetry });
  sent[0]?.resolve();
  await run(0);
  sent[1]?.reject(new Error("no"));
  await run(0);
  expect(sent).toHaveLength(count);
  await run(50);
  expect(sent).toHaveLength(3);
});

test("a late reply from the store pauses retries for a second, without delaying new requests", async () => {
  const { run, sent, submit } = setUp(10);
  submit(1, { timeoutMs: () => 100 });
  await run(100);
  sent[0]?.resolve();
  await run(0);
  submit(2, { isRetry: true });
  submit(1);
  await run(950);
  expect(sent).toHaveLength(2);
  await run(50);
  expect(sent).toHaveLength(4);
});

test("the byte limit on concurrent object loads does not hold up other store requests", () => {
  const { client, sent, submit } = setUp(10, 1_000);
  submit(3, { bytes: () => 500 }, client.loads);
  expect(sent).toHaveLength(2);
  submit(3, { bytes: () => 500 });
  expect(sent).toHaveLength(5);
  const backlog = new StoreBacklog(new ByteBudget("storeBytes", 1_000), 10);
  expect([10, 11].map((bytes) => backlog.chargedBytes(bytes))).toEqual([0, 11]);
});

test("a call is admitted only if the expected wait for the store fits within its timeout", () => {
  const { client, submit } = setUp(2);
  const needs = { load: false, save: true, savePlace: undefined, hasWaited: false };
  submit(9);
  for (let refusal = 0; refusal < 100; refusal += 1) client.countRefusal(needs);
  expect([client.isSaturated, client.saves.rate.isOverloaded, client.isInTime(0, needs)]).toEqual([
    false,
    false,
    true,
  ]);
  saturate(client.saves.rate);
  expect(client.isSaturated).toBe(true);
  expect([undefined, 2].map((position) => Math.round(client.saves.delayMs(position)))).toEqual([100, 30]);
  expect([105, 106].map((ms) => client.isInTime(ms, needs))).toEqual([false, true]);
  expect(client.isInTime(1, { ...needs, load: true, save: false })).toBe(true);
  for (let refusal = 0; refusal < 5; refusal += 1) client.countRefusal(needs);
  expect([142, 143].map((ms) => client.isInTime(ms, needs))).toEqual([false, true]);
  expect(client.isInTime(106, { ...needs, hasWaited: true })).toBe(true);
  client.saves.rate.tick(1_000, 1);
  expect(client.saves.rate.isOverloaded).toBe(true);
  for (let reply = 0; reply < 5; reply += 1) client.saves.rate.answered(true);
  client.saves.rate.tick(50, 1);
  expect(client.saves.rate.isOverloaded).toBe(false);
});

test.each(["idle", "silent"])(
  "a node stops treating its object store as overloaded once the store is %s",
  async (kind) => {
    const { client, run, sent, submit } = setUp(2);
    submit(1, {}, client.loads);
    saturate(client.loads.rate);
    expect(client.isSaturated).toBe(true);
    if (kind === "idle") sent[0]?.resolve();
    await run(kind === "idle" ? 0 : 1_000);
    expect(client.isSaturated).toBe(false);
  },
);

test("store retry delays are jittered between half and all of the backoff", () => {
  const { client } = setUp(1);
  const pauses = Array.from({ length: 200 }, () => client.backoffMs({ first: 100, last: 1_000 }, 2));
  expect([Math.min(...pauses), Math.max(...pauses)].map((ms) => Math.round(ms / 20))).toEqual([10, 20]);
});

test("a store request whose callers gave up stays queued only while its result is still needed", () => {
  const backlog = new StoreBacklog(new ByteBudget("storeBytes", 1_000), 10);
  const results: unknown[] = [];
  let isWanted = true;
  const job = jobOf({ isWanted: () => isWanted, isAbandonedAt: () => true });
  backlog.add({ job, sinceMs: 0, resolve: (result) => results.push(result) });
  backlog.prune(0);
  expect([backlog.length, job.position, results]).toEqual([1, undefined, []]);
  isWanted = false;
  backlog.prune(0);
  expect([backlog.length, results]).toEqual([0, [undefined]]);
});

test("the concurrency limit grows faster for a high-latency store", () => {
  const window = new StoreWindow(1_000);
  const load = { own: 1, all: 1 };
  const sizes = [500, 5_000].map((ms) => {
    window.answered(ms, load, 1);
    return window.size;
  });
  expect(sizes).toEqual([37, 53]);
  window.expectHighLatency();
  window.answeredLate();
  expect(window.size).toBe(256);
  window.answered(2, load, 0);
  window.idle();
  expect(window.size).toBe(64);
  window.answered(100, { own: 10, all: 10 }, 0);
  expect(window.baseMs).toBe(10);
});

test("only replies to older store requests count as progress for a request that is still waiting", () => {
  const progress = new StoreProgress();
  progress.answered(2, 1_000);
  progress.answered(5, 2_000);
  expect([2, 3, 6].map((order) => progress.lastBeforeMs(order))).toEqual([-Infinity, 1_000, 2_000]);
  progress.answered(1, 3_000);
  expect([2, 3, 6].map((order) => progress.lastBeforeMs(order))).toEqual([3_000, 3_000, 3_000]);
  for (let order = 10; order < 250; order += 1) progress.answered(order, order * 1_000);
  expect([2, 11].map((order) => progress.lastBeforeMs(order))).toEqual([-Infinity, 10_000]);
});

test("a valid late reply from the store completes the request without waiting for a retry", async () => {
  const clock = new VirtualClock();
  const late = new LateReply<string>();
  const lateResult = (answer: string) => ({ failure: "timeout", late: Promise.resolve({ answer }) });
  late.expect(lateResult("outdated"), () => false);
  late.expect(lateResult("first"));
  late.expect(lateResult("second"));
  expect(await late.race(new Promise(setImmediate))).toEqual({ answer: "first" });
  void late.pause(clock, 1_000);
  expect([late.reply, clock.pending]).toEqual([{ answer: "first" }, 0]);
});

test("a store request that fails after its timeout is reported only once", async () => {
  const clock = new VirtualClock();
  const results: unknown[] = [];
  const send = () => new Promise((_, reject) => clock.after(200, () => reject(new Error("late"))));
  startRequest(
    clock,
    100,
    jobOf({ send }),
    () => Number.POSITIVE_INFINITY,
    (result) => results.push(result),
  );
  clock.advanceBy(200);
  await new Promise(setImmediate);
  expect(results).toMatchObject([{ late: expect.any(Promise) }]);
});
