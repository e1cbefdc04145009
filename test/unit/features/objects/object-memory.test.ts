import { describe, expect, test, vi } from "vitest";
import type { ObjectStart } from "../../../../src/features/objects/waiting-starts.ts";
import type { MemoryGauge } from "../../../../src/kernel/memory-gauge.ts";
import { type FakeObject, fakeObject, fakeStart, LIMIT, no, SIZE, setUpMemory, yes } from "./memory-fakes.ts";

const EVICT_ABOVE = (7 * LIMIT) / 8;

/** A node that is one byte above its limit. Five evictions take it below 7/8. */
function setUpFull(parts: Partial<FakeObject> = {}) {
  const node = setUpMemory();
  for (let index = 0; index < 32; index += 1) node.addStored(`object ${index}`, parts);
  node.memory.add(1);
  return node;
}

describe("the object memory limit", () => {
  test("used and reserved memory together fill the node", () => {
    const { memory } = setUpMemory();
    memory.add(LIMIT - 100);
    memory.reserve(100);
    expect([memory.used, memory.isFull(), memory.isFull(1)]).toEqual([LIMIT - 100, false, true]);
    memory.reserve(-100);
    expect([memory.isFull(100), memory.isFull(101)]).toEqual([false, true]);
  });

  test("a node counts as close to evicting above 3/4 of its limit", () => {
    const { memory } = setUpMemory();
    memory.add((3 * LIMIT) / 4);
    expect(memory.isNearEviction).toBe(false);
    memory.add(1);
    expect(memory.isNearEviction).toBe(true);
  });

  test("memory held by saves and loads counts as temporary, but memory held by initializers does not", () => {
    const { memory } = setUpMemory();
    memory.unsavedBytes = 1;
    memory.reserve(110);
    memory.reservedForHooksBytes = 10;
    expect(memory.transientBytes).toBe(101);
  });

  test("an object's unsent replies may use 1/16 of the memory limit, and a store's loads 1/4", () => {
    const { memory } = setUpMemory();
    expect([memory.share("backlog"), memory.share("loads")]).toEqual([LIMIT / 16, LIMIT / 4]);
  });

  test.each([
    ["wait above the limit while saves are pending", LIMIT + 1, 0, 1, true],
    ["run at the limit", LIMIT, 0, 1, false],
    ["run above the limit if no save is pending", LIMIT + 1, 0, 0, false],
    ["run if only reserved memory exceeds the limit", LIMIT, 1, 1, false],
  ])(
    "calls pause only if memory is over the limit and saves are pending: calls %s",
    (_claim, usedBytes, reservedBytes, unsavedBytes, pauses) => {
      const { memory } = setUpMemory();
      memory.add(usedBytes);
      memory.reserve(reservedBytes);
      memory.unsavedBytes = unsavedBytes;
      expect(memory.pausesCalls).toBe(pauses);
    },
  );

  test("objects paused for lack of memory resume in order until memory is full again", () => {
    const { fillTo, memory } = setUpMemory();
    const resumed: string[] = [];
    const resumeOf = (name: string) => (): void => {
      resumed.push(name);
      memory.add(1);
    };
    const cancelled = resumeOf("cancelled");
    memory.unsavedBytes = 1;
    for (const resume of [cancelled, resumeOf("a"), resumeOf("b")]) memory.pause(resume);
    memory.unpause(cancelled);
    fillTo(LIMIT + 1);
    expect(resumed).toEqual([]);
    fillTo(LIMIT);
    expect(resumed).toEqual(["a"]);
    fillTo(0);
    expect(resumed).toEqual(["a", "b"]);
  });

  test("an object waiting for memory may start as soon as memory is freed, without a timer delay", async () => {
    const { clock, fillTo, memory } = setUpMemory();
    fillTo(LIMIT + 1);
    const hasRoom = memory.waitForRoom(fakeStart("a"));
    clock.advanceBy(10);
    fillTo(LIMIT);
    expect(memory.starts.isEmpty).toBe(true);
    expect(await hasRoom).toBe(true);
  });

  test("objects may exceed the default memory limit until the process runs short of memory", () => {
    const gauge = { borrowedBytes: 0, pressure: 0.25, track: () => undefined };
    const { addStored, budget, clock, evicted } = setUpMemory(gauge as unknown as MemoryGauge);
    addStored("large", { bytes: 2 * LIMIT });
    clock.advanceBy(500);
    expect([evicted, budget.evictableBytes()]).toEqual([[], 2 * LIMIT]);
    gauge.pressure = 1;
    clock.advanceBy(50);
    expect([evicted, clock.pending]).toEqual([["large"], 0]);
  });
});

describe("the eviction of objects with a store", () => {
  test("least recently used objects are evicted until memory use is back at 7/8 of the limit", () => {
    const { addStored, clock, counts, evicted, fillTo, memory } = setUpMemory();
    const first = addStored("a");
    for (const name of ["b", "c"]) addStored(name);
    memory.markUsed(first);
    fillTo(EVICT_ABOVE);
    expect(evicted).toEqual([]);
    fillTo(EVICT_ABOVE + 1);
    expect(evicted).toEqual(["b"]);
    fillTo(EVICT_ABOVE + SIZE + 1);
    expect([evicted, counts.evictions, clock.pending]).toEqual([["b", "c"], 2, 0]);
  });

  test("a busy object is skipped by eviction, and counts as recently used", () => {
    const { addStored, counts, evicted, fillTo } = setUpMemory();
    const busy = addStored("busy", { isBusy: true });
    for (const name of ["b", "c"]) addStored(name);
    fillTo(EVICT_ABOVE + 1);
    busy.isBusy = false;
    fillTo(LIMIT);
    expect([evicted, counts.evictions]).toEqual([["b", "c", "busy"], 3]);
  });

  test("the eviction of a busy object is tried once every 50 ms", () => {
    const { addStored, clock, fillTo } = setUpMemory();
    const evict = vi.fn(no);
    addStored("busy", { evict });
    fillTo(LIMIT);
    clock.advanceBy(149);
    expect(evict).toHaveBeenCalledTimes(3);
  });

  test("at most 128 objects are evicted in one turn of the event loop", () => {
    const { addStored, clock, evicted, fillTo } = setUpMemory();
    for (let index = 0; index < 200; index += 1) addStored("small", { bytes: 1 });
    fillTo(LIMIT);
    expect(evicted).toHaveLength(128);
    clock.advanceBy(50);
    expect(evicted).toHaveLength(200);
  });

  test("an object used only by watchers is evicted before less recently used objects", () => {
    const { addStored, evicted, fillTo, memory } = setUpMemory();
    addStored("changed");
    memory.markViewed("page", addStored("watched"), true);
    fillTo(EVICT_ABOVE + 1);
    expect(evicted).toEqual(["watched"]);
  });

  test("a full node evicts a watched object one second after it was last used", () => {
    const { clock, evicted, fillTo, memory } = setUpMemory();
    fillTo(LIMIT);
    memory.markViewed(
      "page",
      fakeObject(() => evicted.push("watched"), { usedAtMs: 0 }),
      true,
    );
    clock.advanceBy(999);
    expect(evicted).toEqual([]);
    clock.advanceBy(1);
    expect(evicted).toEqual(["watched"]);
  });

  test("an object with registered names is evicted only if evicting other objects frees too little", () => {
    const { addStored, budget, evicted, fillTo } = setUpMemory();
    addStored("named", { hasEntries: true });
    addStored("plain");
    fillTo(EVICT_ABOVE + SIZE);
    expect([evicted, budget.evictableBytes()]).toEqual([["plain"], SIZE]);
    fillTo(EVICT_ABOVE + SIZE + 1);
    expect(evicted).toEqual(["plain", "named"]);
  });

  test("reserving memory does not evict an object that has registered names", () => {
    const { addStored, clock, evicted, memory } = setUpMemory();
    addStored("named", { hasEntries: true });
    memory.reserve(LIMIT);
    clock.advanceBy(100);
    expect(evicted).toEqual([]);
  });

  test.each([
    ["goes before busy ones to prevent a refusal", yes, 1, ["a"]],
    ["stays while callers can wait for busy ones", no, 1, []],
    ["stays if its eviction would not prevent a refusal", yes, 2 * SIZE + 1, []],
  ])(
    "an object with registered names is evicted only as a last resort: it %s",
    (_claim, isUrgent, excessBytes, names) => {
      const { addStored, clock, evicted, wait } = setUpMemory();
      for (const name of ["a", "b"]) addStored(name, { hasEntries: true });
      addStored("busy", { isBusy: true, bytes: LIMIT - 2 * SIZE + excessBytes });
      wait({ isUrgent });
      clock.advanceBy(100);
      expect(evicted).toEqual(names);
    },
  );

  test.each([
    ["their expected size", 2 * SIZE, 5 + 2],
    ["at most half of the limit", LIMIT, 5 + 16],
  ])(
    "evictions free memory in advance for objects that have waited too long to start: %s",
    (_amount, bytes, count) => {
      const { clock, evicted, wait } = setUpFull();
      wait({ expectedBytes: () => bytes, isOverdue: yes });
      clock.advanceBy(100);
      expect(evicted).toHaveLength(count);
    },
  );

  test("evictions free extra memory when an object with an onStop hook is waiting to start", () => {
    const { clock, evicted, wait } = setUpFull();
    wait({ hasOnStop: true, expectedBytes: () => SIZE / 4 });
    clock.advanceBy(0);
    expect(evicted).toHaveLength(5 + 1);
  });

  test.each([
    ["for overdue starts once hooks have exceeded the limit", {}, 32],
    ["only if a start is overdue", { isOverdue: no }, 21],
    ["only if a hook waited for a call", { hasHookWaited: false }, 21],
    ["only until no start waits", { isAwaited: no }, 21],
  ])("evictions may free over half of the memory in advance, but %s", (_claim, changes, count) => {
    const { hasHookWaited, isAwaited, isOverdue } = {
      hasHookWaited: true,
      isAwaited: yes,
      isOverdue: yes,
      ...changes,
    };
    const { clock, evicted, memory, wait } = setUpFull();
    if (hasHookWaited) memory.starts.waitingStops.add({});
    wait({ isAwaited });
    memory.markStarted(fakeObject(no), fakeStart("callee", { isForOnStop: yes }));
    clock.advanceBy(50);
    wait({ expectedBytes: () => LIMIT, isOverdue });
    clock.advanceBy(50);
    expect(evicted).toHaveLength(count);
  });
});

describe("the eviction of objects with onStop", () => {
  test("the number of concurrent onStop hooks doubles every 50 ms while more are needed", () => {
    const { clock, evicted } = setUpFull({ hasOnStop: true });
    const counts = [0, 50, 50, 50].map((ms) => {
      clock.advanceBy(ms);
      return evicted.length;
    });
    expect(counts).toEqual([1, 2, 4, 5]);
  });

  test("the limit on concurrent onStop hooks also applies to evicting watched objects", () => {
    const { addStored, evicted, fillTo, memory } = setUpMemory();
    for (const name of ["a", "b"]) memory.markViewed("page", addStored(name, { hasOnStop: true }), true);
    fillTo(LIMIT);
    expect(evicted).toEqual(["a"]);
  });

  test.each([
    ["lifts the limit on concurrent hooks", 0, yes, 5],
    ["lifts the limit on hooks that wait for calls but start no objects", 1, no, 5],
    ["keeps the limit on hooks while one waits for an object that it started", 1, yes, 2],
  ])("an overdue start %s", (_claim, hooks, isForOnStop, count) => {
    const { clock, evicted, memory, wait } = setUpFull({ hasOnStop: true });
    if (hooks > 0) memory.starts.waitingStops.add({});
    memory.starts.markLoading(fakeStart("callee", { isForOnStop }));
    wait({ isOverdue: yes });
    clock.advanceBy(50);
    expect(evicted).toHaveLength(count);
  });

  test("evictions pause while objects called by onStop hooks exceed the memory limit by over 1/8", () => {
    const { clock, evicted, fillTo, memory, wait } = setUpFull({ hasOnStop: true });
    fillTo(2 * LIMIT);
    memory.starts.waitingStops.add({});
    wait({ isForOnStop: yes });
    clock.advanceBy(50);
    memory.starts.waitingStops.clear();
    wait({ isOverdue: yes });
    clock.advanceBy(100);
    expect(evicted).toHaveLength(1);
    memory.stoppingBytes = 0;
    fillTo(2 * LIMIT);
    expect(evicted).toHaveLength(2);
  });

  test("the number of concurrent onStop hooks is halved after their calls had to wait for memory", () => {
    const { clock, evicted, fillTo, finishStop, memory, wait } = setUpFull({ hasOnStop: true });
    fillTo(2 * LIMIT);
    clock.advanceBy(100);
    memory.starts.waitingStops.add({});
    wait({ isForOnStop: yes });
    clock.advanceBy(50);
    expect(evicted).toHaveLength(4);
    while (evicted.pop() !== undefined) finishStop();
    fillTo(LIMIT);
    fillTo(LIMIT + 1);
    expect(evicted).toHaveLength(2);
  });

  test("an object without onStop skips the eviction queue only if a new object is waiting for memory", () => {
    const { addStored, clock, evicted, fillTo, finishStop, wait } = setUpMemory();
    for (const name of ["first", "second"]) addStored(name, { hasOnStop: true });
    addStored("plain");
    fillTo(2 * LIMIT);
    expect(evicted).toEqual(["first"]);
    wait();
    clock.advanceBy(0);
    expect(evicted).toEqual(["first", "plain"]);
    finishStop();
    finishStop();
    addStored("newest");
    clock.advanceBy(0);
    expect(evicted).toEqual(["first", "plain", "second", "newest"]);
  });

  test("an object with registered names is not evicted while other objects are queued for eviction", () => {
    const { addStored, clock, evicted, memory, wait } = setUpMemory();
    addStored("named", { hasEntries: true, bytes: LIMIT / 2 });
    for (let index = 0; index < 24; index += 1) addStored("plain", { hasOnStop: true });
    wait({ isUrgent: yes });
    clock.advanceBy(50);
    expect([evicted, memory.starts.hasUrgent]).toEqual([["plain", "plain"], true]);
  });
});

describe("objects that started above the memory limit", () => {
  /** The object is in no list, so it can only be evicted for the way it started. */
  function startOn(node: ReturnType<typeof setUpMemory>, parts: Partial<ObjectStart>): FakeObject {
    const object = fakeObject(() => node.evicted.push("started"));
    node.memory.markStarted(object, fakeStart("started", parts));
    return object;
  }

  test.each([
    ["for a hook on a full node is", LIMIT + 1, yes, 1],
    ["for a hook within the limit is not", LIMIT, yes, 0],
    ["for an ordinary call is not", LIMIT + 1, no, 0],
  ])(
    "objects that exceed the limit for onStop are evicted first: one started %s evicted early",
    (_claim, usedBytes, isForOnStop, count) => {
      const node = setUpMemory();
      node.fillTo(usedBytes);
      startOn(node, { isForOnStop });
      node.fillTo(2 * LIMIT);
      node.wait();
      node.clock.advanceBy(49);
      expect(node.evicted).toEqual([]);
      node.clock.advanceBy(100);
      expect([node.evicted.length, node.counts.evictions]).toEqual([count, count]);
    },
  );

  test.each([
    ["is evicted early", no, 1],
    ["stays if its type stops slowly", yes, 0],
  ])(
    "an object let past the memory limit is normally evicted first: the object %s",
    (_claim, isBehindOwnType, count) => {
      const node = setUpMemory();
      node.fillTo(2 * LIMIT);
      node.wait({ isBehindOwnType: yes });
      node.clock.advanceBy(250);
      startOn(node, { isBehindOwnType });
      node.clock.advanceBy(50);
      expect(node.evicted).toHaveLength(count);
    },
  );

  test.each([
    ["is evicted once it is idle", "idle", 1],
    ["is not evicted again after it has stopped", "stopped", 0],
    ["is forgiven once the node has room and no start waits", "room", 0],
  ])(
    "early eviction of an object started above the limit is deferred while it is busy: it %s",
    (_claim, event, count) => {
      const node = setUpMemory();
      node.fillTo(2 * LIMIT);
      const object = startOn(node, { isForOnStop: yes });
      object.isBusy = true;
      node.wait();
      node.clock.advanceBy(100);
      if (event === "stopped") node.memory.markStopped(object);
      if (event === "room") node.fillTo(0);
      object.isBusy = false;
      node.fillTo(2 * LIMIT);
      node.wait();
      node.clock.advanceBy(100);
      expect(node.evicted).toHaveLength(count);
    },
  );

  test("an object started above the memory limit is evicted early only if another object needs memory", () => {
    const node = setUpMemory();
    node.addStored("busy", { isBusy: true, bytes: 2 * LIMIT });
    startOn(node, { isForOnStop: yes });
    node.clock.advanceBy(100);
    expect(node.evicted).toEqual([]);
    node.memory.starts.waitingStops.add({});
    node.wait({ isForOnStop: yes });
    node.clock.advanceBy(0);
    expect(node.evicted).toEqual(["started"]);
  });
});
