import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AbortListeners } from "../../../../src/kernel/abort-listeners.ts";
import {
  BusClosedError,
  LimitExceededError,
  NodeDownError,
  TimeoutError,
} from "../../../../src/kernel/errors/errors.ts";
import { makeIncarnation, makeNodeId, makePid } from "../../../../src/kernel/ids.ts";
import { ByteBudget } from "../../../../src/kernel/memory/byte-budget.ts";
import { Calls } from "../../../../src/runtime/calls/pending-calls.ts";
import { DeadlineTimer } from "../../../../src/runtime/scheduling/deadline-timer.ts";
import { type DeadlineEntry, Deadlines } from "../../../../src/runtime/scheduling/deadlines.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

const [a, b] = ["a", "b"].map((name) => makeNodeId(name, makeIncarnation(1_700_000_000_000, [1, 2]))) as [
  ReturnType<typeof makeNodeId>,
  ReturnType<typeof makeNodeId>,
];

class Entry implements DeadlineEntry {
  dueAtMs = 0;
  heapIndex = -1;
  readonly #onExpire: () => void;

  constructor(onExpire: () => void) {
    this.#onExpire = onExpire;
  }

  expire(): void {
    this.#onExpire();
  }
}

describe("deadlines", () => {
  test("when one deadline's callback throws, the other scheduled deadlines still fire on time", () => {
    const clock = new VirtualClock();
    const deadlines = new Deadlines(clock);
    const expired: string[] = [];
    const fail = (): never => {
      throw new Error("a bug");
    };
    deadlines.add(new Entry(fail), 10);
    deadlines.add(new Entry(() => expired.push("due with it")), 10);
    deadlines.add(new Entry(() => expired.push("due later")), 20);
    expect(() => clock.advanceBy(10)).toThrow("a bug");
    clock.advanceBy(10);
    expect(expired).toEqual(["due with it", "due later"]);
  });

  test("each deadline fires once, exactly on time, unless it was removed", () => {
    const delays = fc.array(fc.record({ delayMs: fc.nat(1_000), withdrawn: fc.boolean() }), {
      maxLength: 60,
    });
    fc.assert(
      fc.property(delays, fc.array(fc.nat(59)), (plans, order) => {
        const clock = new VirtualClock();
        const deadlines = new Deadlines(clock);
        const expired: number[] = [];
        const entries = plans.map(({ delayMs }) => {
          const entry = new Entry(() => expired.push(clock.now().monotonicMs));
          deadlines.add(entry, delayMs);
          return entry;
        });
        const withdrawn = [...order, ...plans.keys()].filter((index) => plans[index]?.withdrawn === true);
        for (const index of withdrawn) deadlines.remove(entries[index] as Entry);
        clock.advanceBy(2_000);
        const expected = plans.filter((plan) => !plan.withdrawn).map((plan) => plan.delayMs);
        expect(expired).toEqual(expected.sort((left, right) => left - right));
        expect(deadlines.size).toBe(0);
        expect(clock.pending).toBe(0);
      }),
    );
  });

  test("all deadlines share one timer, and close() cancels it", () => {
    const clock = new VirtualClock();
    const deadlines = new Deadlines(clock);
    for (let delayMs = 1_000; delayMs > 0; delayMs -= 100) deadlines.add(new Entry(() => {}), delayMs);
    expect(clock.pending).toBe(1);
    deadlines.close();
    expect(clock.pending).toBe(0);
  });
});

describe("a reschedulable timer", () => {
  test("after an event-loop stall, an overdue timer lets pending network input be handled first", () => {
    const clock = new VirtualClock();
    const events: string[] = [];
    let nowMs = 0;
    const fires: (() => void)[] = [];
    const stalling = {
      now: () => ({ monotonicMs: nowMs, wallMs: 0 }),
      after: (_delayMs: number, run: () => void) => {
        fires.push(run);
        return () => {};
      },
      endOfTurn: (run: () => void) => clock.endOfTurn(run),
    };
    const timer = new DeadlineTimer(stalling, () => events.push("ring"));
    timer.set(100);
    nowMs = 3_100;
    fires[0]?.();
    expect(events).toEqual([]);
    clock.endOfTurn(() => events.push("sockets"));
    timer.set(200);
    expect(fires).toHaveLength(1);
    clock.runUntil(0);
    expect(events).toEqual(["sockets", "ring"]);
    expect(timer.worstLatenessMs).toBe(3_000);
  });

  test("a rescheduled timer fires at its new time, whether earlier or later", () => {
    const clock = new VirtualClock();
    const rings: number[] = [];
    const timer = new DeadlineTimer(clock, () => rings.push(clock.now().monotonicMs));
    timer.set(100);
    timer.set(50);
    clock.advanceBy(60);
    timer.set(200);
    timer.set(300);
    clock.advanceBy(1_000);
    timer.set(undefined);
    clock.advanceBy(1_000);
    expect(rings).toEqual([50, 300]);
  });
});

describe("pending calls", () => {
  const setUp = (pendingCalls = 10) => {
    const clock = new VirtualClock();
    const deadlines = new Deadlines(clock);
    return {
      clock,
      deadlines,
      calls: new Calls(
        deadlines,
        new AbortListeners(),
        pendingCalls,
        new ByteBudget("pendingBytes", 2 ** 30),
      ),
    };
  };
  const wait = { operation: "call", timeoutMs: 100 };

  test("a pending call accepts one reply, and only from the node that was called", async () => {
    const { calls, clock } = setUp();
    const call = calls.begin(makePid(a, 1), wait);
    expect(calls.find(b, call.id)).toBeUndefined();
    expect(calls.find(a, call.id + 1)).toBeUndefined();
    calls.find(a, call.id)?.resolve(5);
    expect(calls.find(a, call.id)).toBeUndefined();
    expect(await call.promise).toBe(5);
    expect([calls.size, clock.pending]).toEqual([0, 1]);
    clock.advanceBy(100);
    expect(clock.pending).toBe(0);
  });

  test("a pending call rejects on timeout, abort, remote node failure or local shutdown", async () => {
    const { calls, clock } = setUp();
    const controller = new AbortController();
    const late = calls.begin(makePid(a, 1), wait).promise;
    const aborted = calls.begin(makePid(a, 1), { ...wait, signal: controller.signal }).promise;
    const down = calls.begin(makePid(b, 1), wait).promise;
    controller.abort(new Error("changed my mind"));
    await expect(aborted).rejects.toThrow("changed my mind");
    calls.nodeDown(b);
    await expect(down).rejects.toThrow(NodeDownError);
    clock.advanceBy(99);
    expect(calls.size).toBe(1);
    clock.advanceBy(1);
    await expect(late).rejects.toThrow(TimeoutError);
    await expect(late).rejects.toThrow(`call() to ${makePid(a, 1)} timed out after 100 ms`);
    const left = calls.begin(makePid(b, 1), wait).promise;
    calls.close(() => new BusClosedError());
    await expect(left).rejects.toThrow(BusClosedError);
    expect(() => calls.begin(makePid(b, 1), wait)).toThrow(BusClosedError);
    expect(calls.size).toBe(0);
  });

  test("the number of pending calls is limited", () => {
    const { calls } = setUp(2);
    calls.begin(makePid(a, 1), wait);
    calls.begin(makePid(a, 1), wait);
    expect(() => calls.begin(makePid(a, 1), wait)).toThrow(LimitExceededError);
    expect(() =>
      setUp().calls.begin(makePid(a, 1), { ...wait, signal: AbortSignal.abort(new Error("early")) }),
    ).toThrow("early");
  });
});

test("callbacks on one AbortSignal share one listener, and can be removed individually", () => {
  const aborts = new AbortListeners();
  const controller = new AbortController();
  const listeners = new Set<unknown>();
  const { signal } = controller;
  const spied = new Proxy(signal, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key, target);
      if (typeof value !== "function") return value;
      return (...given: unknown[]) => {
        if (key === "addEventListener") listeners.add(given[1]);
        if (key === "removeEventListener") listeners.delete(given[1]);
        return Reflect.apply(value, target, given);
      };
    },
  });
  const notified: number[] = [];
  const callbacks = Array.from({ length: 100 }, (_, index) => () => void notified.push(index));
  for (const callback of callbacks) aborts.add(spied, callback);
  expect(listeners.size).toBe(1);
  for (const callback of callbacks) aborts.remove(spied, callback);
  expect(listeners.size).toBe(0);
  for (const callback of callbacks.slice(0, 3)) aborts.add(spied, callback);
  aborts.remove(spied, callbacks[1] as () => void);
  controller.abort();
  expect(notified).toEqual([0, 2]);
});
