import { expect, onTestFinished, test, vi } from "vitest";
import type { StoreRequest } from "../../../../../src/features/objects/store.ts";
import { CachedCheck } from "../../../../../src/features/objects/stores/cached-check.ts";
import { LateReply } from "../../../../../src/features/objects/stores/client/late-reply.ts";
import { FailureStreak } from "../../../../../src/features/objects/stores/client/queue.ts";
import {
  readClaim,
  readDue,
  readSave,
  readStored,
} from "../../../../../src/features/objects/stores/client/replies.ts";
import { sendInSpan, sendToStore } from "../../../../../src/features/objects/stores/client/send-to-store.ts";
import { StoreDeadline, StoreTimeoutError } from "../../../../../src/features/objects/stores/deadline.ts";
import { hasPrefix } from "../../../../../src/features/objects/stores/id.ts";
import { KeyOrder, memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import { withDeadline, withRequest } from "../../../../../src/features/objects/stores/request.ts";
import { spanOf } from "../../../../../src/kernel/telemetry/span-context.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";
import { idOf, recordOf, take } from "../../../../contract/objects-store/fixture.ts";
import { fakeRealClock } from "../../../../support/clocks/fake-real-clock.ts";
import { settle } from "../states/states-fakes.ts";

function useFakeTime(): void {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  fakeRealClock();
}

test("a store request that already has a deadline is passed on unchanged", async () => {
  const request = { timeoutMs: 1, signal: new AbortController().signal };
  expect(await withRequest(request, async (given) => given)).toBe(request);
});

test.each<[string, () => Promise<unknown>, string]>([
  ["resolves", async () => 1, "fulfilled"],
  ["rejects", () => Promise.reject(new Error("no")), "rejected"],
  ["throws", () => JSON.parse(""), "rejected"],
])("a store request that %s leaves no timer", async (_label, run, status) => {
  useFakeTime();
  const clock = new VirtualClock();
  expect(await Promise.allSettled([withDeadline(100, run)])).toMatchObject([{ status }]);
  const result = await sendToStore(clock, 100, run, String);
  await settle();
  expect(Object.keys(result)).toEqual([status === "fulfilled" ? "answer" : "failure"]);
  expect([vi.getTimerCount(), clock.pending]).toEqual([0, 0]);
});

test("a successful store health check is cached for the configured time after it finishes", async () => {
  useFakeTime();
  const check = new CachedCheck(async () => void vi.advanceTimersByTime(30), 100);
  await check.ensure({ timeoutMs: 50 });
  vi.advanceTimersByTime(99);
  expect(check.ensure({ timeoutMs: 50 })).toBeUndefined();
  vi.advanceTimersByTime(1);
  await expect(check.ensure({ timeoutMs: 50 })).resolves.toBeUndefined();
});

test("a store request's timeout restarts whenever the store answers an earlier request", () => {
  const clock = new VirtualClock();
  const errors: Error[] = [];
  const stalledMs = () => clock.now().monotonicMs - 1;
  const { signal } = new StoreDeadline(clock, 1_000, (error) => errors.push(error), stalledMs);
  clock.advanceBy(1_000);
  expect([errors, signal.aborted]).toEqual([[], false]);
  clock.advanceBy(1);
  expect(errors).toMatchObject([
    { name: "StoreTimeoutError", message: "The store did not answer within 1001 ms." },
  ]);
  expect(signal.reason).toBe(errors[0]);
});

test.each([
  ["a valid", "still delivered", "saved", { answer: "saved" }],
  ["a malformed", "dropped", "nonsense", "nothing"],
])("%s store reply that arrives after the timeout is %s", async (_kind, _outcome, reply, expected) => {
  const clock = new VirtualClock();
  const sending = sendToStore(clock, 100, () => settle().then(() => reply), readSave);
  clock.advanceBy(100);
  const result = await sending;
  expect(result).toMatchObject({ failure: expect.any(StoreTimeoutError) });
  expect(await Promise.race(["late" in result && result.late, settle().then(() => "nothing")])).toEqual(
    expected,
  );
});

test("the backoff before a store retry ends early only when a timed-out attempt gets its reply", async () => {
  const late = new LateReply<string>();
  const paused = late.pause(new VirtualClock(), 1_000).then(() => "over");
  const state = () => Promise.race([paused, settle().then(() => "paused")]);
  late.expect({ answer: "on time" });
  late.expect({ failure: "refused" });
  expect(await state()).toBe("paused");
  late.expect({ failure: "timeout", late: Promise.resolve({ answer: "late" }) });
  expect(await state()).toBe("over");
});

test("a store method runs inside its request's trace span, and can look that span up", () => {
  const span = { enter: (run: () => unknown) => ["in span", run()] };
  const request = {} as StoreRequest;
  expect(sendInSpan(span as never, request, () => spanOf(request))).toEqual(["in span", span]);
});

test("consecutive store failures are counted, with the latest error and its time, until a request succeeds", () => {
  const streak = new FailureStreak();
  streak.record({ failure: "first" }, 1);
  streak.record({ failure: "second" }, 2);
  expect(streak).toMatchObject({ times: 2, last: "second", atMs: 2 });
  streak.record({ answer: 1 }, 3);
  expect(streak).toMatchObject({ times: 0, last: undefined });
});

test.each<[string, () => unknown]>([
  ["store.claim() returned a string.", () => readClaim("secret")],
  ["store.read() returned a state that is an array.", () => readStored({ state: [1] })],
  ["store.read() returned a state that is an object.", () => readStored({ state: { type: "Buffer" } })],
  ['store.read() returned the version "x1".', () => readStored({ state: Buffer.of(), version: "x1" })],
  [
    'store.read() returned the alarmMs "".',
    () => readStored({ state: Buffer.of(), version: 1, alarmMs: "" }),
  ],
  ['store.save() returned "ok". It must be "saved" or "superseded".', () => readSave("ok")],
])("the error for a malformed store reply names the method and the fault: %s", (message, read) => {
  expect(read).toThrow(message);
});

test("a malformed entry in a store's list of due alarms is reported without losing the valid entries", () => {
  expect(readDue([null, { key: ["a"] }, "other"])).toMatchObject({
    keys: [["a"]],
    error: { message: expect.stringContaining("an entry that is null without a valid key") },
  });
  expect(readDue([{ key: "a" }]).error).toBeUndefined();
});

test("an object key that is an empty array matches only the empty prefix", () => {
  expect(["", "a"].map((prefix) => hasPrefix([], prefix))).toEqual([true, false]);
});

test("the in-memory store scans at most 20,000 keys for one page of a listing", () => {
  const order = new KeyOrder();
  for (let index = 1; index <= 20_001; index += 1) order.add(index < 20_000 ? '"other"' : `"k${index}"`);
  const { keys, next } = order.page({ prefix: "k", limit: 9 });
  expect([keys, order.page({ prefix: "k", limit: 9, after: next })]).toEqual([
    ["k20000"],
    { keys: ["k20001"] },
  ]);
});

test("deleted keys do not count toward the scan limit when listing the in-memory store", () => {
  const order = new KeyOrder();
  for (let index = 0; index < 20_000; index += 1) order.remove(order.add('"gone"'));
  order.add('"k"');
  expect(order.page({ prefix: "", limit: 1 })).toEqual({ keys: ["k"] });
});

test("a listing of the memory store continues after deletions, and lists a recreated key once", async () => {
  const store = memoryObjects();
  const put = async (keys: string, text?: string): Promise<void> => {
    for (const key of keys)
      await store.save(
        idOf(key),
        (await take(store, idOf(key))).turn,
        1,
        text === undefined ? undefined : recordOf(text),
      );
  };
  await put("abcdef", "first");
  const first = await store.list?.("list", { prefix: "", limit: 2 });
  await put("abd");
  await put("dc", "second");
  expect(await store.list?.("list", { prefix: "", limit: 4, after: first?.next })).toEqual({
    keys: [..."cefd"],
  });
});
