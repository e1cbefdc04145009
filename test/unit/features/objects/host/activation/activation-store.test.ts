import { expect, test, vi } from "vitest";
import { Loader } from "../../../../../../src/features/objects/host/activation/loader.ts";
import { OBJECT_BYTES } from "../../../../../../src/features/objects/host/activation/memory-account.ts";
import {
  readTimeoutMs,
  saveTimeoutMs,
} from "../../../../../../src/features/objects/stores/client/send-to-store.ts";
import { InvalidArgumentError } from "../../../../../../src/kernel/errors/errors.ts";
import { deferred } from "../../../../../../src/runtime/waiting/waits.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";
import { activate, hang, ID, microtasks, recordOf, SAVED, scriptStore, setTo } from "./activation-fakes.ts";

const FAILED = { failure: new Error("down") };
const TIMED_OUT = { failure: new Error("slow"), late: hang() };
const claimOf = (turn: bigint, bytes = 10) => ({
  answer: { turn, record: { version: 1, state: new Uint8Array(bytes) } },
});

test("a failed save is retried with backoff, and gets a longer timeout only after timing out", async () => {
  const { call, cluster, host, pass, queued, reply, warnings, written } = await activate({}, recordOf(1));
  const replies = call(setTo(2));
  const bytes = recordOf(2).state.length;
  expect([queued[0]?.isRetry, queued[0]?.bytes(), queued[0]?.timeoutMs()]).toEqual([
    false,
    bytes,
    saveTimeoutMs(0, bytes),
  ]);
  for (const [result, delayMs, timeouts] of [
    [FAILED, 50, 0],
    [TIMED_OUT, 100, 1],
    [FAILED, 200, 1],
  ] as const) {
    await reply(result);
    await pass(delayMs - 1);
    expect(queued).toEqual([]);
    await pass(1);
    expect([queued[0]?.isRetry, queued[0]?.bytes(), queued[0]?.timeoutMs()]).toEqual([
      true,
      bytes,
      saveTimeoutMs(timeouts, bytes),
    ]);
  }
  await reply();
  expect([replies, written, warnings.length]).toEqual([[2], [2, 2, 2, 2], 3]);
  expect(cluster.counts).toMatchObject({ saves: 1, failedSaves: 3 });
  expect(host.observer.metrics.saveLatency.record.mock.calls).toEqual([[350]]);
});

test("a store's late reply confirms a save, and cancels the retry that has not been sent yet", async () => {
  const { call, pass, queued, reply } = await activate({}, recordOf(1));
  const late = deferred<typeof SAVED>();
  const replies = call(setTo(2));
  await reply({ ...FAILED, late: late.promise });
  await pass(50);
  late.resolve(SAVED);
  await microtasks();
  expect([replies, queued[0]?.isWanted()]).toEqual([[2], false]);
});

test("a save refused because another node owns the object counts as failed, and stops the local instance", async () => {
  const { call, cluster, host, reply } = await activate({}, recordOf(1));
  const replies = call(setTo(2));
  await reply({ answer: "superseded" });
  expect([replies, host.deactivate.mock.calls[0]?.[1]]).toEqual([[{ outcome: "unsaved" }], "moved"]);
  expect(cluster.counts).toMatchObject({ saves: 0, failedSaves: 1 });
  expect(host.observer.metrics.saveLatency.record).not.toHaveBeenCalled();
});

test.each([
  ["a save is still in the node's queue of store requests", 0, false, "unsaved", []],
  ["a failed save is waiting for its retry delay", 0, true, "unknown", [2]],
  ["a failed save's retry is in the node's queue of store requests", 50, true, "unknown", [2]],
])(
  "an object that is stopped abruptly sends nothing more to the store if %s",
  async (_label, waitMs, hasFailed, outcome, sent) => {
    const { activation, call, host, pass, queued, reply, written } = await activate({}, recordOf(1));
    const replies = call(setTo(2));
    if (hasFailed) await reply(FAILED);
    await pass(waitMs);
    activation.abandon();
    await pass(10_000);
    if (queued.length > 0) await reply();
    expect([replies, written, queued, host.deactivate.mock.calls]).toEqual([[{ outcome }], sent, [], []]);
  },
);

test("a save waiting to be sent to the store counts as abandoned only once all its callers have timed out", async () => {
  const { activation, call, client, clock, queued, reply } = await activate({}, recordOf(1));
  const { saver } = activation;
  const nowMs = clock.now().monotonicMs;
  const isAbandonedAfter = (ms: number) => queued[0]?.isAbandonedAt?.(nowMs + ms);
  call(setTo(2));
  Object.assign(queued[0] as object, { position: 4 });
  expect([isAbandonedAfter(1_000), saver.queuePosition]).toEqual([false, 4]);
  for (const ms of [100, 50, 100]) saver.extendDeadline(nowMs + ms);
  expect([isAbandonedAfter(100), isAbandonedAfter(101)]).toEqual([false, true]);
  await reply();
  saver.extendDeadline(nowMs + 200);
  expect([client.saves.resume.mock.calls.length, saver.queuePosition]).toEqual([1, undefined]);
});

test("only an object with a store has an ownership epoch", async () => {
  const stages = [await activate(), await activate({}, undefined, false)];
  expect(stages.map(({ activation }) => activation.saver.turn)).toEqual([5n, undefined]);
});

function setUpLoader() {
  const clock = new VirtualClock();
  const store = scriptStore();
  const starts = { hasRoomFor: vi.fn(() => true), markLoading: vi.fn() };
  const memory = { starts, waitForRoom: vi.fn(async (_start: unknown) => true) };
  const logger = { warn: vi.fn() };
  const loader = new Loader({ core: { clock }, log: logger, memory } as never, store.client as never);
  const callbacks = { isAwaited: vi.fn(() => true), onFailed: vi.fn(), onFull: vi.fn(), reserve: vi.fn() };
  const span = { end: vi.fn(), fail: vi.fn(), enter: (run: () => unknown) => run() };
  const load = () => loader.load(ID, 3n, { ...callbacks, span: span as never }).catch((error) => error);
  const pass = async (ms: number): Promise<void> => {
    clock.advanceBy(ms);
    await microtasks();
  };
  return { ...store, ...callbacks, load, loader, logger, memory, pass, span };
}

test("a loaded state does not keep the store's whole reply in memory", async () => {
  const { load, reply } = setUpLoader();
  const loading = load();
  await reply({ answer: { turn: 1n, record: { version: 1, state: new Uint8Array(100).subarray(0, 3) } } });
  expect((await loading).record.state.buffer.byteLength).toBe(3);
});

test("a failed load frees its memory, is logged, and is retried with a doubling delay", async () => {
  const { load, logger, onFailed, pass, queued, reply, reserve, span } = setUpLoader();
  const loading = load();
  expect(queued[0]?.isRetry).toBe(false);
  for (const delayMs of [100, 200]) {
    await reply(FAILED);
    await pass(delayMs - 1);
    expect(queued).toEqual([]);
    await pass(1);
    expect([queued[0]?.isRetry, queued[0]?.timeoutMs()]).toEqual([true, readTimeoutMs(0)]);
  }
  await reply(claimOf(1n));
  expect(await loading).toMatchObject({ turn: 1n });
  expect(reserve.mock.calls.flat()).toEqual([OBJECT_BYTES, 0, OBJECT_BYTES, 0, OBJECT_BYTES]);
  expect(onFailed.mock.calls.flat()).toEqual([FAILED.failure, FAILED.failure]);
  expect(logger.warn.mock.calls[0]?.[0]).toEqual({ object: "cart", key: "a", error: "down" });
  expect([span.end.mock.calls.length, span.fail.mock.calls]).toEqual([1, []]);
});

test("after an object's load times out, later loads get a longer timeout until one succeeds", async () => {
  const { isAwaited, load, pass, queued, reply, span } = setUpLoader();
  const first = load();
  await reply(TIMED_OUT);
  isAwaited.mockReturnValueOnce(false);
  await pass(100);
  expect([await first, span.fail.mock.calls]).toEqual([undefined, [[TIMED_OUT.failure]]]);
  for (const timeouts of [1, 0]) {
    void load();
    expect([queued[0]?.isRetry, queued[0]?.timeoutMs()]).toEqual([timeouts > 0, readTimeoutMs(timeouts)]);
    await reply(claimOf(1n));
  }
});

test.each([
  ["is used if the load's retry has not been sent yet", false, 1n],
  ["is ignored once the load's retry has been sent", true, 3n],
])("a store's late reply to a load %s", async (_label, isSent, turn) => {
  const { load, pass, queued, reply } = setUpLoader();
  const late = deferred<{ answer: unknown }>();
  const loading = load();
  await reply({ ...FAILED, late: late.promise });
  await pass(100);
  if (isSent) queued[0]?.send({} as never);
  late.resolve(claimOf(1n));
  await microtasks();
  expect(queued[0]?.isWanted()).toBe(isSent);
  await reply(claimOf(3n));
  expect(await loading).toMatchObject({ turn });
});

test("a load is not retried if the store rejects the key, or another node owns the object", async () => {
  const { load, onFailed, reply, span } = setUpLoader();
  const failure = new InvalidArgumentError("key", "a", "a shorter key");
  const loads = [load(), load()];
  await reply({ failure });
  await reply({ answer: "superseded" });
  expect([await Promise.all(loads), onFailed.mock.calls]).toEqual([[failure, undefined], []]);
  expect([span.fail.mock.calls, span.end.mock.calls.length]).toEqual([[[failure]], 1]);
});

test("a queued load is not sent while the node has no memory for the object", async () => {
  const { client, load, memory, onFull, queued, reply } = setUpLoader();
  void load();
  memory.starts.hasRoomFor.mockReturnValue(false);
  memory.waitForRoom.mockResolvedValueOnce(false);
  await reply(claimOf(1n));
  expect([client.store.claim.mock.calls, queued.length, memory.starts.markLoading.mock.calls.length]).toEqual(
    [[], 1, 2],
  );
  expect(onFull.mock.calls.flat()).toEqual([false, true, true, false]);
  const start = memory.waitForRoom.mock.calls[0]?.[0] as Record<string, () => unknown>;
  expect(["name", "requestedAtMs", "isUrgent"].map((part) => start[part]?.())).toEqual(["cart a", 0, false]);
});

test("a node assumes that stored objects are 1 MiB each until it has loaded some", async () => {
  const { load, loader, queued, reply } = setUpLoader();
  const sizes: unknown[] = [];
  for (const result of [claimOf(1n), claimOf(1n, 600_000), { answer: { turn: 1n } }, claimOf(1n)]) {
    void load();
    sizes.push(queued[0]?.bytes());
    await reply(result);
  }
  expect([sizes, loader.expectedBytes]).toEqual([
    [1_048_576, 734_004, 600_000, 600_000],
    OBJECT_BYTES + 570_000,
  ]);
});
