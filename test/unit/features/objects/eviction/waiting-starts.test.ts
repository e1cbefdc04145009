import { describe, expect, test, vi } from "vitest";
import {
  type ObjectStart,
  WaitingStarts,
} from "../../../../../src/features/objects/eviction/waiting-starts.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";
import { fakeStart, LIMIT, no, yes } from "./memory-fakes.ts";

type Parts = Partial<ObjectStart>;

const FOR_ON_STOP: Parts = { isForOnStop: yes };

/** `free` and `review` return the names of the starts that they wake. Those then take their expected memory. */
function setUp(takenBytes: number, stoppingBytes = 0) {
  const clock = new VirtualClock();
  const isFull = (addedBytes = 0): boolean => memory.takenBytes + addedBytes > LIMIT;
  const memory = { takenBytes, stoppingBytes, transientBytes: 0, isFull };
  const starts = new WaitingStarts(memory, LIMIT, clock);
  const woken: string[] = [];
  const dropped: string[] = [];
  const wait = (name: string, parts: Parts = {}): void => {
    const start = fakeStart(name, parts);
    void starts.add(start).then((hasRoom) => {
      (hasRoom ? woken : dropped).push(name);
      if (hasRoom) memory.takenBytes += start.expectedBytes();
    });
  };
  const waitMany = (count: number, parts: Parts = {}): void => {
    for (let index = 0; index < count; index += 1) wait(`start ${index}`, parts);
  };
  const wake = async (isReviewed: boolean): Promise<string[]> => {
    starts.wake(isReviewed);
    await Promise.resolve();
    return woken.splice(0);
  };
  const free = (bytes: number): Promise<string[]> => {
    memory.takenBytes -= bytes;
    starts.settleLoans();
    return wake(false);
  };
  const review = (afterMs = 50): Promise<string[]> => {
    clock.advanceBy(afterMs);
    starts.review();
    return wake(true);
  };
  const reviewMany = async (count: number, afterMs: number): Promise<string[]> => {
    const names: string[] = [];
    for (let round = 0; round < count; round += 1) names.push(...(await review(afterMs)));
    return names;
  };
  return { clock, dropped, free, memory, review, reviewMany, starts, wait, waitMany };
}

/** A node with a stopping object whose `onStop` waits for a call. */
function setUpWaitingHook(takenBytes: number) {
  const node = setUp(takenBytes, 1_000);
  node.starts.waitingStops.add({});
  const probe = fakeStart("probe", FOR_ON_STOP);
  /** How far a start for the hook may exceed the limit, in 32nds of it. */
  const loan = (): number => {
    const fits = (parts: number): boolean =>
      node.starts.hasRoomFor(probe, LIMIT + (parts * LIMIT) / 32 - node.memory.takenBytes);
    return Array.from({ length: 64 }, (_, parts) => parts).findLastIndex(fits);
  };
  const loansAfterReviews = async (count: number): Promise<number[]> => {
    const loans: number[] = [];
    while (loans.length < count) loans.push(await node.review(0).then(loan));
    return loans;
  };
  return { ...node, loan, loansAfterReviews };
}

describe("a full node", () => {
  test("objects waiting for memory start in order of arrival as memory is freed", async () => {
    const { free, starts, wait } = setUp(LIMIT + 1);
    for (const name of ["a", "b", "c"]) wait(name);
    expect(await free(0)).toEqual([]);
    expect(await free(1)).toEqual(["a"]);
    expect(starts.isEmpty).toBe(false);
    expect(await free(2_000)).toEqual(["b", "c"]);
    expect(starts.isEmpty).toBe(true);
  });

  test("rechecking the queue of objects that wait for memory does not reorder it", async () => {
    const { free, review, wait } = setUp(LIMIT + 1);
    for (const name of ["a", "b", "c"]) wait(name);
    await review();
    expect(await free(LIMIT)).toEqual(["a", "b", "c"]);
  });

  test("an object stops waiting for memory once its callers are gone, even if the node is still full", async () => {
    const { dropped, review, starts, wait } = setUpWaitingHook(2 * LIMIT);
    wait("plain", { isAwaited: no });
    wait("for a hook", { ...FOR_ON_STOP, isAwaited: no });
    expect(await review()).toEqual([]);
    expect([dropped.sort(), starts.isEmpty]).toEqual([["for a hook", "plain"], true]);
  });

  test("freed memory goes to the next waiting object if the first object's callers are gone", async () => {
    const { dropped, free, wait } = setUp(LIMIT + 1);
    wait("abandoned", { isAwaited: no });
    wait("next");
    expect([await free(1), dropped]).toEqual([["next"], ["abandoned"]]);
  });

  test("the node evicts more objects for those waiting to start only if some are already stopping", async () => {
    const { free, memory, review, starts, waitMany } = setUp(LIMIT + 1);
    waitMany(3);
    await review();
    expect(starts.demandBytes).toBe(0);
    memory.stoppingBytes = 1;
    await review();
    expect(starts.demandBytes).toBe(3_000);
    await free(1);
    expect(starts.demandBytes).toBe(2_000);
  });

  test("no extra evictions are requested once no object is waiting for memory", async () => {
    const { free, review, starts, wait } = setUp(LIMIT + 1, 1);
    let isAwaited = true;
    wait("a", { isAwaited: () => isAwaited });
    await review();
    isAwaited = false;
    await free(1);
    expect(starts.demandBytes).toBe(0);
  });

  test("the queue of objects waiting for memory keeps reporting a long wait until it is empty", async () => {
    const { free, review, starts, wait } = setUp(LIMIT + 1);
    const flags = (): object => ({ urgent: starts.hasUrgent, overdue: starts.hasOverdue });
    wait("patient");
    await review();
    expect(flags()).toEqual({ urgent: false, overdue: false });
    wait("late", { isUrgent: yes, isOverdue: yes });
    await review();
    expect(flags()).toEqual({ urgent: true, overdue: true });
    await free(1);
    expect(flags()).toEqual({ urgent: false, overdue: true });
    await free(1_000);
    expect(flags()).toEqual({ urgent: false, overdue: false });
  });

  test("an object whose callers are gone no longer makes the queue for memory report a long wait", async () => {
    const { review, starts, wait } = setUp(LIMIT + 1);
    let isAwaited = true;
    wait("patient");
    wait("late", { isUrgent: yes, isOverdue: yes, isAwaited: () => isAwaited });
    await review();
    isAwaited = false;
    await review();
    expect([starts.hasUrgent, starts.hasOverdue]).toEqual([false, false]);
  });

  test.each([
    ["room for four objects of its size is free", 1_000, 4_000],
    ["1/8 of the memory limit is free, if the object is large", LIMIT / 4, LIMIT / 8],
  ])("an object with an onStop hook waits to start until %s", async (_room, bytes, roomBytes) => {
    const { free, review, starts, wait } = setUp(LIMIT - roomBytes + 1, 1);
    wait("a", { hasOnStop: true, expectedBytes: () => bytes });
    expect([await review(), starts.headroomBytes]).toEqual([[], roomBytes]);
    expect([await free(1), starts.headroomBytes]).toEqual([["a"], 0]);
  });

  test.each([
    ["no other object is stopping", 0, no],
    ["its caller is about to time out", 1, yes],
  ])(
    "an object starts without a memory reserve for its onStop hook if %s",
    async (_reason, stoppingBytes, isUrgent) => {
      const { free, review, wait } = setUp(LIMIT, stoppingBytes);
      wait("a", { hasOnStop: true, isUrgent });
      expect([await free(0), await review()]).toEqual([[], ["a"]]);
    },
  );

  test("an object without onStop may start ahead of an object that needs spare memory for its onStop", async () => {
    const { free, wait } = setUp(LIMIT, 1);
    wait("with hook", { hasOnStop: true });
    wait("plain");
    expect(await free(0)).toEqual(["plain"]);
  });
});

describe("onStop hooks on a node at its limit for objects", () => {
  test("a node may exceed its memory limit by 1/8 to start an object that a stopping object calls", () => {
    const { memory, starts } = setUp(LIMIT + LIMIT / 8, 1);
    const start = fakeStart("a", FOR_ON_STOP);
    expect([starts.hasRoomFor(start), starts.hasRoomFor(start, 1)]).toEqual([true, false]);
    expect(starts.hasRoomFor(fakeStart("plain"))).toBe(false);
    memory.stoppingBytes = 0;
    expect(starts.hasRoomFor(start)).toBe(false);
  });

  test("of the objects that onStop hooks are waiting for, the most recently called starts first", async () => {
    const { free, starts, wait } = setUpWaitingHook(LIMIT + LIMIT / 8 + 1);
    for (const name of ["a", "b", "c"]) wait(name, FOR_ON_STOP);
    expect(starts.isEmpty).toBe(false);
    expect(await free(1_001)).toEqual(["c", "b"]);
  });

  test("memory given to an object called by onStop is not also given to another waiting object", async () => {
    const { free, wait } = setUpWaitingHook(LIMIT + 1);
    wait("plain");
    wait("for a hook", FOR_ON_STOP);
    expect(await free(1)).toEqual(["for a hook"]);
  });

  test("a node gradually allows more memory, up to a cap, while an onStop hook's call cannot start", async () => {
    const { loansAfterReviews, wait } = setUpWaitingHook(3 * LIMIT);
    expect(await loansAfterReviews(1)).toEqual([4]);
    wait("a", FOR_ON_STOP);
    const steps = Array.from({ length: 24 }, (_, index) => 5 + index);
    expect(await loansAfterReviews(26)).toEqual([...steps, 28, 28]);
  });

  test("a node does not raise its memory allowance for onStop hooks while no hook is waiting", async () => {
    const { loansAfterReviews, starts, wait } = setUpWaitingHook(3 * LIMIT);
    wait("a", FOR_ON_STOP);
    starts.waitingStops.clear();
    expect([await loansAfterReviews(2), starts.isCongested]).toEqual([[4, 4], false]);
  });

  test.each([
    ["later if at most 10", 10, [4, 5]],
    ["at once if more than 10", 11, [5, 6]],
  ])(
    "a node raises its memory allowance for onStop hooks %s of their calls are waiting",
    async (_when, count, loans) => {
      const { free, loansAfterReviews, memory, waitMany } = setUpWaitingHook(LIMIT + LIMIT / 8 + 1);
      waitMany(count + 1, FOR_ON_STOP);
      expect(await free(1)).toHaveLength(1);
      memory.takenBytes = 3 * LIMIT;
      expect(await loansAfterReviews(2)).toEqual(loans);
    },
  );

  test("a node keeps raising its memory allowance for onStop hooks until all the objects they call have started", async () => {
    const { loansAfterReviews, waitMany } = setUpWaitingHook(LIMIT + (5 * LIMIT) / 32);
    waitMany(2, FOR_ON_STOP);
    expect(await loansAfterReviews(3)).toEqual([5, 6, 6]);
  });

  test("the memory allowance for onStop hooks jumps to its maximum when an object has waited too long to start", async () => {
    const { loansAfterReviews, wait } = setUpWaitingHook(3 * LIMIT);
    wait("for a hook", FOR_ON_STOP);
    wait("late", { isOverdue: yes });
    expect(await loansAfterReviews(7)).toEqual([5, 6, 7, 8, 9, 10, 28]);
  });

  test.each([
    ["only once waiting objects have stopped getting memory", 2, [11, 28]],
    ["only while a hook's call is waiting for memory", 1, [11, 11]],
  ])("the memory allowance for onStop hooks jumps to its maximum %s", async (_when, count, loans) => {
    const { free, loansAfterReviews, wait, waitMany } = setUpWaitingHook(LIMIT + (11 * LIMIT) / 32 + 1);
    waitMany(count, FOR_ON_STOP);
    await loansAfterReviews(7);
    wait("late", { isOverdue: yes });
    expect(await free(1)).toHaveLength(1);
    expect(await loansAfterReviews(2)).toEqual(loans);
  });

  test("the memory allowance for onStop hooks returns to normal once the node is back within its limit", async () => {
    const { free, loan, memory, review, wait } = setUpWaitingHook(2 * LIMIT);
    wait("a", FOR_ON_STOP);
    await review();
    await free(LIMIT - 1);
    expect(loan()).toBe(5);
    await free(memory.takenBytes - LIMIT);
    expect(loan()).toBe(4);
  });

  test("a node reports congestion while calls from onStop hooks need more than their normal memory allowance", async () => {
    const { free, memory, review, starts, wait } = setUpWaitingHook(LIMIT + LIMIT / 8 + 1);
    expect(starts.isCongested).toBe(false);
    wait("a", FOR_ON_STOP);
    expect(starts.isCongested).toBe(true);
    expect([await review(), starts.isCongested]).toEqual([["a"], true]);
    await free(memory.takenBytes - LIMIT - LIMIT / 8);
    expect(starts.isCongested).toBe(false);
  });

  test("an object that an onStop hook calls eventually starts, even on a node far above its memory limit", async () => {
    const { review, reviewMany, wait } = setUpWaitingHook(3 * LIMIT);
    wait("a", FOR_ON_STOP);
    expect(await reviewMany(24, 50)).toEqual([]);
    expect([await review(249), await review(1)]).toEqual([[], ["a"]]);
  });
});

describe("a node full of busy objects", () => {
  test("an object may start above the memory limit once no object could start for 250 ms", async () => {
    const { clock, review, starts, wait } = setUp(LIMIT + 1);
    clock.advanceBy(1_000);
    wait("a");
    expect([await review(249), starts.isStalled]).toEqual([[], false]);
    wait("b");
    expect([await review(1), starts.isStalled]).toEqual([["b"], true]);
    expect([await review(249), starts.isStalled]).toEqual([[], true]);
    expect([await review(1), starts.isStalled]).toEqual([["a"], false]);
  });

  test("a node does not start an object above its memory limit within 250 ms of a normal start", async () => {
    const { clock, free, review, wait } = setUp(LIMIT + 1);
    for (const name of ["a", "b"]) wait(name);
    clock.advanceBy(200);
    expect(await free(1)).toEqual(["a"]);
    expect([await review(249), await review(1)]).toEqual([[], ["b"]]);
  });

  test("no object starts above the memory limit if pending saves or loads will free enough memory", async () => {
    const { memory, review, starts, waitMany } = setUp(LIMIT + 100);
    waitMany(2);
    memory.transientBytes = 100;
    expect([await review(250), starts.isStalled]).toEqual([[], false]);
    memory.transientBytes = 99;
    expect(await review()).toHaveLength(1);
    memory.transientBytes = 1_100;
    expect(await review(250)).toEqual([]);
  });

  test("objects called by other objects are the first to be allowed above the memory limit", async () => {
    const { clock, reviewMany, starts, wait } = setUp(LIMIT + 1);
    starts.waitingStops.add({});
    clock.advanceBy(10);
    wait("nested", { isNested: yes, requestedAtMs: () => 1 });
    wait("new", { requestedAtMs: () => 3 });
    wait("old", { requestedAtMs: () => 2 });
    wait("slow type", { isBehindOwnType: yes, requestedAtMs: () => 4 });
    expect(await reviewMany(4, 250)).toEqual(["nested", "new", "old", "slow type"]);
  });

  test("once one object has started above the memory limit, an object called after that starts without delay", async () => {
    const { review, wait, waitMany } = setUp(LIMIT + 1);
    waitMany(2);
    await review(250);
    wait("older", { requestedAtMs: () => 249 });
    expect(await review()).toEqual([]);
    wait("newer", { requestedAtMs: () => 250 });
    expect(await review()).toEqual(["newer"]);
  });

  test.each<[string, Parts, number, number]>([
    ["exceeds its memory limit by at most 1/12 to start ordinary objects", {}, 0, 8],
    [
      "exceeds its memory limit by at most 1/8 to start objects that other objects call",
      { isNested: yes, isBehindOwnType: yes },
      0,
      12,
    ],
    [
      "slightly exceeds its memory limit to start slow-stopping objects if an onStop hook is waiting",
      { isBehindOwnType: yes },
      1,
      4,
    ],
    [
      "does not exceed its memory limit to start slow-stopping objects if no onStop hook is waiting",
      { isBehindOwnType: yes },
      0,
      0,
    ],
    [
      "starts no more than two very large objects above its memory limit",
      { expectedBytes: () => LIMIT },
      0,
      2,
    ],
  ])("the node %s", async (_title, parts, hooks, count) => {
    const { free, memory, reviewMany, starts, waitMany } = setUp(0);
    if (hooks > 0) starts.waitingStops.add({});
    // The excess is counted from where the node stood, and anew after it was within its limit.
    for (const takenBytes of [2 * LIMIT, LIMIT + 1]) {
      memory.takenBytes = takenBytes;
      waitMany(20, { expectedBytes: () => 4_000, ...parts });
      expect(await reviewMany(20, 250)).toHaveLength(count);
      while (!starts.isEmpty) await free(memory.takenBytes);
    }
  });

  test("two objects of each type may start above the memory limit, however large they are", async () => {
    const { reviewMany, waitMany } = setUp(LIMIT + 1);
    for (const type of ["cart", "order"]) waitMany(3, { type, expectedBytes: () => LIMIT });
    expect(await reviewMany(6, 250)).toHaveLength(4);
  });

  test("while onStop calls wait for memory, only objects called by other objects may exceed the limit", async () => {
    const { review, wait } = setUpWaitingHook(3 * LIMIT);
    wait("for a hook", FOR_ON_STOP);
    wait("plain");
    expect(await review(250)).toEqual([]);
    wait("nested", { isNested: yes });
    expect(await review()).toEqual(["nested"]);
  });

  test.each([
    ["may take the last free memory if it was called after they began to stop", LIMIT, yes, ["a"]],
    ["cannot take the last free memory if it was called before they began to stop", LIMIT, no, []],
    ["does not start above the memory limit", LIMIT + 1, yes, []],
  ])(
    "an object whose type has slow-stopping instances %s",
    async (_claim, takenBytes, isNewerThanStops, woken) => {
      const { review, wait } = setUp(takenBytes, 1);
      wait("a", { hasOnStop: true, isBehindOwnType: yes, isNewerThanStops });
      expect(await review(250)).toEqual(woken);
    },
  );

  test.each([
    ["gets priority for memory if other objects are stopping", 1, 1],
    ["gets no priority for memory if no object is stopping", 0, 0],
  ])("an object started above the memory limit %s", async (_claim, stopping, marks) => {
    const { review, waitMany } = setUp(2 * LIMIT, stopping);
    const markForOnStop = vi.fn();
    waitMany(2, { markForOnStop });
    expect(await review(250)).toHaveLength(1);
    expect(markForOnStop).toHaveBeenCalledTimes(marks);
  });

  test("the last 64 objects that started above the memory limit can restart without waiting", async () => {
    const { free, reviewMany, wait, waitMany } = setUp(LIMIT + 1);
    waitMany(66, { expectedBytes: () => 1 });
    const [forgotten = "", remembered = ""] = await reviewMany(65, 250);
    wait(forgotten);
    expect(await free(0)).toEqual([]);
    wait(remembered);
    expect(await free(0)).toEqual([remembered]);
  });

  test.each([
    ["gives only 3/4 of the memory that it frees to waiting objects", 0, 6],
    ["gives no freed memory to ordinary objects while an onStop hook is waiting", 1, 0],
  ])("a node above its memory limit %s", async (_title, hooks, count) => {
    const { free, review, starts, waitMany } = setUp(2 * LIMIT);
    if (hooks > 0) starts.waitingStops.add({});
    waitMany(20);
    await review(250);
    expect(await free(8_000)).toEqual([]);
    expect(await review()).toHaveLength(count);
    expect(await review()).toEqual([]);
  });

  test("small amounts of freed memory add up until a waiting object can start", async () => {
    const { free, review, waitMany } = setUp(2 * LIMIT);
    waitMany(5);
    await review(250);
    await free(1_000);
    expect(await review()).toEqual([]);
    await free(334);
    expect(await review()).toHaveLength(1);
  });

  test("when memory use falls back to the limit, only the newest waiting object starts", async () => {
    const { free, memory, review, wait, waitMany } = setUp(2 * LIMIT);
    waitMany(5);
    await review(250);
    wait("older");
    wait("newest");
    expect(await free(memory.takenBytes - LIMIT)).toEqual(["newest"]);
    expect(await review()).toEqual([]);
    expect(await free(1_000)).toEqual(["older"]);
  });
});
