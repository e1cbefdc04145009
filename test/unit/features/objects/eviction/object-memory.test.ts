import { describe, expect, test, vi } from "vitest";
import type { ObjectStart } from "../../../../../src/features/objects/eviction/waiting-starts.ts";
import type { MemoryGauge } from "../../../../../src/kernel/memory/memory-gauge.ts";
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
  test("reserved memory counts toward the limit, as used memory does", () => {
    const { memory } = setUpMemory();
    memory.add(LIMIT - 100);
    memory.reserve(100);
    expect([memory.used, memory.isFull(), memory.isFull(1)]).toEqual([LIMIT - 100, false, true]);
    memory.reserve(-100);
    expect([memory.isFull(100), memory.isFull(101)]).toEqual([false, true]);
  });

  test("a node expects to evict objects soon once memory use exceeds 3/4 of the limit", () => {
    const { memory } = setUpMemory();
    memory.add((3 * LIMIT) / 4);
    expect(memory.isNearEviction).toBe(false);
    memory.add(1);
    expect(memory.isNearEviction).toBe(true);
  });

  test("memory counts as soon to be freed if a save or load holds it, but not if user code does", () => {
    const { memory } = setUpMemory();
    memory.unsavedBytes = 1;
    memory.reserve(110);
    memory.reservedForHooksBytes = 10;
    expect(memory.transientBytes).toBe(101);
  });

  test("unsent replies and loads in progress may each use only a fixed share of the limit", () => {
    const { memory } = setUpMemory();
    expect([memory.share("backlog"), memory.share("loads")]).toEqual([LIMIT / 16, LIMIT / 4]);
  });

  test.each([
    ["wait while memory use is above the limit and saves are pending", LIMIT + 1, 0, 1, true],
    ["still run when memory use is exactly at the limit", LIMIT, 0, 1, false],
    ["still run when memory use is above the limit but no save is pending", LIMIT + 1, 0, 0, false],
    ["still run if the limit is exceeded only by reserved memory", LIMIT, 1, 1, false],
  ])("object calls %s", (_claim, usedBytes, reservedBytes, unsavedBytes, pauses) => {
    const { memory } = setUpMemory();
    memory.add(usedBytes);
    memory.reserve(reservedBytes);
    memory.unsavedBytes = unsavedBytes;
    expect(memory.pausesCalls).toBe(pauses);
  });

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
    const gauge = { pressure: 0.25, realPressure: 0.25, track: () => undefined };
    const { addStored, budget, clock, evicted } = setUpMemory(gauge as unknown as MemoryGauge);
    addStored("large", { bytes: 2 * LIMIT });
    clock.advanceBy(500);
    expect([evicted, budget.evictableBytes()]).toEqual([[], 2 * LIMIT]);
    Object.assign(gauge, { pressure: 1, realPressure: 1 });
    clock.advanceBy(50);
    expect([evicted, clock.pending]).toEqual([["large"], 0]);
  });
});

describe("evicting persistent objects", () => {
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

  test("a node retries evicting a busy object every 50 ms", () => {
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

  test("an object that clients only watched is evicted first, even if it was used more recently", () => {
    const { addStored, evicted, fillTo, memory } = setUpMemory();
    addStored("changed");
    memory.markViewed("page", addStored("watched"), true);
    fillTo(EVICT_ABOVE + 1);
    expect(evicted).toEqual(["watched"]);
  });

  test("a node that is out of memory evicts an object that clients only watched after one idle second", () => {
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
    ["is evicted as a last resort before a call is refused for lack of memory", yes, 1, ["a"]],
    ["is not evicted while callers can still wait for memory", no, 1, []],
    ["is not evicted if that would not free enough memory", yes, 2 * SIZE + 1, []],
  ])("an object with registered names %s", (_claim, isUrgent, excessBytes, names) => {
    const { addStored, clock, evicted, wait } = setUpMemory();
    for (const name of ["a", "b"]) addStored(name, { hasEntries: true });
    addStored("busy", { isBusy: true, bytes: LIMIT - 2 * SIZE + excessBytes });
    wait({ isUrgent });
    clock.advanceBy(100);
    expect(evicted).toEqual(names);
  });

  test.each([
    ["frees the memory that an object needs once it has waited too long to start", 2 * SIZE, 5 + 2],
    ["frees at most half of its memory for an object that is waiting to start", LIMIT, 5 + 16],
  ])("a node %s", (_amount, bytes, count) => {
    const { clock, evicted, wait } = setUpFull();
    wait({ expectedBytes: () => bytes, isOverdue: yes });
    clock.advanceBy(100);
    expect(evicted).toHaveLength(count);
  });

  test("a node frees extra memory for a starting object that has an onStop hook", () => {
    const { clock, evicted, wait } = setUpFull();
    wait({ hasOnStop: true, expectedBytes: () => SIZE / 4 });
    clock.advanceBy(0);
    expect(evicted).toHaveLength(5 + 1);
  });

  test.each([
    [
      "may evict every object for a long-waiting start if onStop hooks pushed it over its memory limit",
      {},
      32,
    ],
    [
      "frees at most half of its memory for an object that has only just begun waiting to start",
      { isOverdue: no },
      21,
    ],
    [
      "frees at most half of its memory for a starting object if no onStop hook was blocked",
      { hasHookWaited: false },
      21,
    ],
    ["ends emergency mass eviction once no object is waiting to start", { isAwaited: no }, 21],
  ])("a node %s", (_claim, changes, count) => {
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

describe("evicting objects that have onStop hooks", () => {
  test("the number of concurrent evictions doubles every 50 ms until enough memory is being freed", () => {
    const { clock, evicted } = setUpFull({ hasOnStop: true });
    const counts = [0, 50, 50, 50].map((ms) => {
      clock.advanceBy(ms);
      return evicted.length;
    });
    expect(counts).toEqual([1, 2, 4, 5]);
  });

  test("the limit on concurrent evictions also applies to objects that clients only watched", () => {
    const { addStored, evicted, fillTo, memory } = setUpMemory();
    for (const name of ["a", "b"]) memory.markViewed("page", addStored(name, { hasOnStop: true }), true);
    fillTo(LIMIT);
    expect(evicted).toEqual(["a"]);
  });

  test.each([
    ["evictions are no longer throttled once an object has waited too long for memory", 0, yes, 5],
    ["a hook's call to a running object does not keep urgent evictions throttled", 1, no, 5],
    ["even urgent evictions stay throttled while a hook waits for another object to load", 1, yes, 2],
  ])("%s", (_claim, hooks, isForOnStop, count) => {
    const { clock, evicted, memory, wait } = setUpFull({ hasOnStop: true });
    if (hooks > 0) memory.starts.waitingStops.add({});
    memory.starts.markLoading(fakeStart("callee", { isForOnStop }));
    wait({ isOverdue: yes });
    clock.advanceBy(50);
    expect(evicted).toHaveLength(count);
  });

  test("evictions pause while the hooks' own calls keep the node far above its memory limit", () => {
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

  test("half as many objects are evicted at once after a hook's call had to wait for memory", () => {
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

  test("an object without a hook is evicted out of turn only if another object needs memory to start", () => {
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

describe("priority eviction", () => {
  /** The object is in no list, so it can only be evicted for the way it started. */
  function startOn(node: ReturnType<typeof setUpMemory>, parts: Partial<ObjectStart>): FakeObject {
    const object = fakeObject(() => node.evicted.push("started"));
    node.memory.markStarted(object, fakeStart("started", parts));
    return object;
  }

  test.each([
    ["by an onStop hook above the memory limit is", LIMIT + 1, yes, 1],
    ["by an onStop hook within the memory limit is not", LIMIT, yes, 0],
    ["by an ordinary call above the memory limit is not", LIMIT + 1, no, 0],
  ])("an object started %s evicted first", (_claim, usedBytes, isForOnStop, count) => {
    const node = setUpMemory();
    node.fillTo(usedBytes);
    startOn(node, { isForOnStop });
    node.fillTo(2 * LIMIT);
    node.wait();
    node.clock.advanceBy(49);
    expect(node.evicted).toEqual([]);
    node.clock.advanceBy(100);
    expect([node.evicted.length, node.counts.evictions]).toEqual([count, count]);
  });

  test.each([
    ["above the memory limit because evictions were slow is evicted first", no, 1],
    ["above the memory limit is not evicted first if its type is slow to stop", yes, 0],
  ])("an object started %s", (_claim, isBehindOwnType, count) => {
    const node = setUpMemory();
    node.fillTo(2 * LIMIT);
    node.wait({ isBehindOwnType: yes });
    node.clock.advanceBy(250);
    startOn(node, { isBehindOwnType });
    node.clock.advanceBy(50);
    expect(node.evicted).toHaveLength(count);
  });

  test.each([
    ["is evicted as soon as it is idle", "idle", 1],
    ["is not evicted if it has stopped in the meantime", "stopped", 0],
    ["is spared if memory frees up in the meantime", "room", 0],
  ])("a busy object started above the memory limit %s", (_claim, event, count) => {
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
  });

  test("an object started above the memory limit is evicted only when another object needs memory", () => {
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
