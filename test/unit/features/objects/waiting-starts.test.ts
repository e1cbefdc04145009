import { describe, expect, test, vi } from "vitest";
import { type ObjectStart, WaitingStarts } from "../../../../src/features/objects/waiting-starts.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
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

describe("object starts that wait for memory", () => {
  test("objects waiting for memory start oldest first, as many as fit", async () => {
    const { free, starts, wait } = setUp(LIMIT + 1);
    for (const name of ["a", "b", "c"]) wait(name);
    expect(await free(0)).toEqual([]);
    expect(await free(1)).toEqual(["a"]);
    expect(starts.isEmpty).toBe(false);
    expect(await free(2_000)).toEqual(["b", "c"]);
    expect(starts.isEmpty).toBe(true);
  });

  test("waiting starts keep their order across periodic checks", async () => {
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

  test("objects waiting for memory request extra evictions only while other objects are stopping", async () => {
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

  test("the wait queue clears its urgent flag when an object starts, and its overdue flag when empty", async () => {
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

  test("the wait queue clears its urgent and overdue flags when a late object's callers are gone", async () => {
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
    ["four objects", 1_000, 4_000],
    ["at most 1/8 of the limit", LIMIT / 4, LIMIT / 8],
  ])(
    "an object with an onStop hook waits to start until there is spare memory for %s",
    async (_room, bytes, roomBytes) => {
      const { free, review, starts, wait } = setUp(LIMIT - roomBytes + 1, 1);
      wait("a", { hasOnStop: true, expectedBytes: () => bytes });
      expect([await review(), starts.headroomBytes]).toEqual([[], roomBytes]);
      expect([await free(1), starts.headroomBytes]).toEqual([["a"], 0]);
    },
  );

  test.each([
    ["nothing is stopping", 0, no],
    ["it would be refused", 1, yes],
  ])(
    "an object with an onStop hook may start without spare memory if %s",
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

describe("object starts that an onStop hook waits for", () => {
  test("an object called by onStop may exceed the memory limit by 1/8, only while objects are stopping", () => {
    const { memory, starts } = setUp(LIMIT + LIMIT / 8, 1);
    const start = fakeStart("a", FOR_ON_STOP);
    expect([starts.hasRoomFor(start), starts.hasRoomFor(start, 1)]).toEqual([true, false]);
    expect(starts.hasRoomFor(fakeStart("plain"))).toBe(false);
    memory.stoppingBytes = 0;
    expect(starts.hasRoomFor(start)).toBe(false);
  });

  test("objects called by onStop hooks start newest first, as many as fit in memory", async () => {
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

  test("the extra memory allowed for onStop calls grows by 1/32 of the limit per check, up to 7/8", async () => {
    const { loansAfterReviews, wait } = setUpWaitingHook(3 * LIMIT);
    expect(await loansAfterReviews(1)).toEqual([4]);
    wait("a", FOR_ON_STOP);
    const steps = Array.from({ length: 24 }, (_, index) => 5 + index);
    expect(await loansAfterReviews(26)).toEqual([...steps, 28, 28]);
  });

  test("the extra memory allowed for onStop calls does not grow when no hook is awaiting a call", async () => {
    const { loansAfterReviews, starts, wait } = setUpWaitingHook(3 * LIMIT);
    wait("a", FOR_ON_STOP);
    starts.waitingStops.clear();
    expect([await loansAfterReviews(2), starts.isCongested]).toEqual([[4, 4], false]);
  });

  test.each([
    [10, [4, 5]],
    [11, [5, 6]],
  ])(
    "extra memory for onStop calls grows sooner if the queue is long (%i waiting: %j 32nds)",
    async (count, loans) => {
      const { free, loansAfterReviews, memory, waitMany } = setUpWaitingHook(LIMIT + LIMIT / 8 + 1);
      waitMany(count + 1, FOR_ON_STOP);
      expect(await free(1)).toHaveLength(1);
      memory.takenBytes = 3 * LIMIT;
      expect(await loansAfterReviews(2)).toEqual(loans);
    },
  );

  test("the extra memory for onStop calls keeps growing if each increase lets one more object start", async () => {
    const { loansAfterReviews, waitMany } = setUpWaitingHook(LIMIT + (5 * LIMIT) / 32);
    waitMany(2, FOR_ON_STOP);
    expect(await loansAfterReviews(3)).toEqual([5, 6, 6]);
  });

  test("the extra memory for onStop calls jumps from 5/16 to 7/8 of the limit if a start is overdue", async () => {
    const { loansAfterReviews, wait } = setUpWaitingHook(3 * LIMIT);
    wait("for a hook", FOR_ON_STOP);
    wait("late", { isOverdue: yes });
    expect(await loansAfterReviews(7)).toEqual([5, 6, 7, 8, 9, 10, 28]);
  });

  test.each([
    ["only after a check without progress", 2, [11, 28]],
    ["only while a hook's start waits", 1, [11, 11]],
  ])("the extra memory allowed for onStop calls jumps to its maximum %s", async (_when, count, loans) => {
    const { free, loansAfterReviews, wait, waitMany } = setUpWaitingHook(LIMIT + (11 * LIMIT) / 32 + 1);
    waitMany(count, FOR_ON_STOP);
    await loansAfterReviews(7);
    wait("late", { isOverdue: yes });
    expect(await free(1)).toHaveLength(1);
    expect(await loansAfterReviews(2)).toEqual(loans);
  });

  test("the extra memory allowed for onStop calls resets to 1/8 once the node is within its limit", async () => {
    const { free, loan, memory, review, wait } = setUpWaitingHook(2 * LIMIT);
    wait("a", FOR_ON_STOP);
    await review();
    await free(LIMIT - 1);
    expect(loan()).toBe(5);
    await free(memory.takenBytes - LIMIT);
    expect(loan()).toBe(4);
  });

  test("congestion is reported while onStop calls wait for memory or exceed the limit by over 1/8", async () => {
    const { free, memory, review, starts, wait } = setUpWaitingHook(LIMIT + LIMIT / 8 + 1);
    expect(starts.isCongested).toBe(false);
    wait("a", FOR_ON_STOP);
    expect(starts.isCongested).toBe(true);
    expect([await review(), starts.isCongested]).toEqual([["a"], true]);
    await free(memory.takenBytes - LIMIT - LIMIT / 8);
    expect(starts.isCongested).toBe(false);
  });

  test("an object called by onStop starts after 250 ms even if the maximum extra memory is not enough", async () => {
    const { review, reviewMany, wait } = setUpWaitingHook(3 * LIMIT);
    wait("a", FOR_ON_STOP);
    expect(await reviewMany(24, 50)).toEqual([]);
    expect([await review(249), await review(1)]).toEqual([[], ["a"]]);
  });
});

describe("object starts on a node that busy objects have filled", () => {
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

  test("each normal object start resets the 250 ms wait before the memory limit may be exceeded", async () => {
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

  test("once an object has started above the memory limit, a newer request skips the 250 ms wait", async () => {
    const { review, wait, waitMany } = setUp(LIMIT + 1);
    waitMany(2);
    await review(250);
    wait("older", { requestedAtMs: () => 249 });
    expect(await review()).toEqual([]);
    wait("newer", { requestedAtMs: () => 250 });
    expect(await review()).toEqual(["newer"]);
  });

  test.each<[string, Parts, number, number]>([
    ["plain starts may exceed the limit by 1/12", {}, 0, 8],
    ["nested starts may exceed the limit by 1/8", { isNested: yes, isBehindOwnType: yes }, 0, 12],
    ["a slowly stopping type gets 1/24 extra while a hook waits", { isBehindOwnType: yes }, 1, 4],
    ["a slowly stopping type gets nothing extra while no hook waits", { isBehindOwnType: yes }, 0, 0],
    ["two starts may exceed the limit whatever their size", { expectedBytes: () => LIMIT }, 0, 2],
  ])(
    "a full node exceeds its memory limit by only a bounded amount: %s",
    async (_title, parts, hooks, count) => {
      const { free, memory, reviewMany, starts, waitMany } = setUp(0);
      if (hooks > 0) starts.waitingStops.add({});
      // The excess is counted from where the node stood, and anew after it was within its limit.
      for (const takenBytes of [2 * LIMIT, LIMIT + 1]) {
        memory.takenBytes = takenBytes;
        waitMany(20, { expectedBytes: () => 4_000, ...parts });
        expect(await reviewMany(20, 250)).toHaveLength(count);
        while (!starts.isEmpty) await free(memory.takenBytes);
      }
    },
  );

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
    ["newer than the stops gets the last room", LIMIT, yes, ["a"]],
    ["older than the stops leaves the last room", LIMIT, no, []],
    ["newer than the stops stays within the limit", LIMIT + 1, yes, []],
  ])(
    "an object whose type is slow to stop may use only memory within the limit: a request %s",
    async (_claim, takenBytes, isNewerThanStops, woken) => {
      const { review, wait } = setUp(takenBytes, 1);
      wait("a", { hasOnStop: true, isBehindOwnType: yes, isNewerThanStops });
      expect(await review(250)).toEqual(woken);
    },
  );

  test.each([
    [1, 1],
    [0, 0],
  ])(
    "an object started over the limit gets memory priority only during stops (%i stopping, %i get it)",
    async (stopping, marks) => {
      const { review, waitMany } = setUp(2 * LIMIT, stopping);
      const markForOnStop = vi.fn();
      waitMany(2, { markForOnStop });
      expect(await review(250)).toHaveLength(1);
      expect(markForOnStop).toHaveBeenCalledTimes(marks);
    },
  );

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
    ["3/4 of the memory freed above the limit goes to waiting starts", 0, 6],
    ["memory freed above the limit is not reused while an onStop hook waits", 1, 0],
  ])("a node above its memory limit rations freed memory: %s", async (_title, hooks, count) => {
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
