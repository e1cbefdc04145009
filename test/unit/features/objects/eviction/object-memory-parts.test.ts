import { describe, expect, test } from "vitest";
import { ObjectCounts } from "../../../../../src/features/objects/counts.ts";
import { type Evictable, LruList } from "../../../../../src/features/objects/eviction/lru-list.ts";
import { StopWindow } from "../../../../../src/features/objects/eviction/stop-window.ts";
import { ViewedObjects } from "../../../../../src/features/objects/eviction/viewed-objects.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";
import { type FakeObject, fakeObject, LIMIT, no, SIZE, yes } from "./memory-fakes.ts";

describe("the list of least recently used objects", () => {
  /** The entries are told apart by their sizes: 1, 2 and 4. */
  function setUp() {
    const list = new LruList();
    const entryOf = (bytes: number): Evictable => fakeObject(no, { bytes });
    const entries = { oldest: entryOf(1), middle: entryOf(2), newest: entryOf(4) };
    for (const entry of Object.values(entries)) list.push(entry);
    return { entries, list };
  }

  function expectSizes(list: LruList, sizes: readonly number[]): void {
    const walk = (entry: Evictable | undefined, link: "older" | "newer"): number[] =>
      entry === undefined ? [] : [entry.bytes, ...walk(entry[link], link)];
    expect([walk(list.oldest, "newer"), walk(list.newest, "older").reverse()]).toEqual([sizes, sizes]);
    expect([list.size, list.bytes]).toEqual([sizes.length, sizes.reduce((sum, bytes) => sum + bytes, 0)]);
  }

  const CASES = [
    ["oldest", [2, 4]],
    ["middle", [1, 4]],
    ["newest", [1, 2]],
  ] as const;

  test.each(CASES)("removing the %s entry keeps the order and totals of the others", (place, others) => {
    const { entries, list } = setUp();
    list.remove(entries[place]);
    expectSizes(list, others);
    expect(entries[place]).toMatchObject({ list: undefined, older: undefined, newer: undefined });
  });

  test.each(CASES)(
    "using the %s entry puts it last in the eviction order, without duplicating it",
    (place, others) => {
      const { entries, list } = setUp();
      list.push(entries[place]);
      expectSizes(list, [...others, entries[place].bytes]);
    },
  );

  test("adding an entry to a second LRU list removes it from the first", () => {
    const { entries, list } = setUp();
    const other = new LruList();
    for (const entry of [entries.middle, entries.newest, entries.oldest]) other.push(entry);
    expectSizes(list, []);
    expectSizes(other, [2, 4, 1]);
  });
});

describe("eviction throttling", () => {
  const STEP = LIMIT / 128;

  function setUp() {
    const clock = new VirtualClock();
    const window = new StopWindow(clock, LIMIT);
    /** Also makes an eviction wait, so that the next adjustment grows the window. */
    const expectSteps = (steps: number): void =>
      expect([window.admits(steps * STEP), window.admits(steps * STEP - 1)]).toEqual([false, true]);
    return { clock, expectSteps, window };
  }

  test("the limit on concurrent evictions starts small, and doubles when evictions have to wait", () => {
    const { expectSteps, window } = setUp();
    expectSteps(1);
    window.adjust(0, false);
    expectSteps(2);
    window.adjust(5 * STEP, false);
    expectSteps(10);
  });

  test("the limit on concurrent evictions does not grow if no eviction had to wait", () => {
    const { expectSteps, window } = setUp();
    window.admits(0);
    window.adjust(0, false);
    expectSteps(1);
  });

  test.each([
    ["halves the amount of memory that may be evicted at once", 8, 4],
    ["never raises the limit on concurrent evictions, however many objects are stopping", 100, 10],
    ["never lowers the limit on concurrent evictions below its initial value", 0, 1],
  ])("a backoff %s", (_claim, stoppingSteps, steps) => {
    const { expectSteps, window } = setUp();
    expectSteps(1);
    window.adjust(5 * STEP, false);
    expectSteps(10);
    window.adjust(stoppingSteps * STEP, true);
    window.adjust(0, false);
    expectSteps(steps);
  });

  test("after a backoff, the limit on concurrent evictions grows linearly for 10 s, then doubles", () => {
    const { clock, expectSteps, window } = setUp();
    clock.advanceBy(60_000);
    window.adjust(0, true);
    expectSteps(1);
    for (const [afterMs, steps] of [
      [0, 2],
      [9_999, 3],
      [1, 6],
    ] as const) {
      clock.advanceBy(afterMs);
      window.adjust(0, false);
      expectSteps(steps);
    }
  });
});

describe("objects that clients watched but never changed", () => {
  function setUp() {
    const clock = new VirtualClock();
    const counts = new ObjectCounts();
    const viewed = new ViewedObjects(clock, counts);
    const evicted: string[] = [];
    const objectOf = (name: string, parts?: Partial<FakeObject>): FakeObject =>
      fakeObject(() => evicted.push(name), parts);
    return { clock, counts, evicted, objectOf, viewed };
  }

  test("a node tracks their number per type, and their memory use", () => {
    const { objectOf, viewed } = setUp();
    viewed.markUsed("page", objectOf("a", { bytes: 1 }), true);
    viewed.markUsed("cart", objectOf("b", { bytes: 2 }), true);
    viewed.markUsed("page", objectOf("c", { bytes: 10 }), false);
    viewed.handed.push(objectOf("d", { bytes: 20 }));
    viewed.stopping.push(objectOf("e", { bytes: 40 }));
    expect([viewed.storedBytes, viewed.storelessBytes, viewed.lists.length]).toEqual([3, 70, 5]);
    expect(["page", "cart", "other"].map((type) => viewed.countOf(type))).toEqual([2, 1, 0]);
  });

  test("a watched object can be evicted once it has been unused for a second", () => {
    const { clock, counts, objectOf, viewed } = setUp();
    viewed.markUsed("page", objectOf("a", { usedAtMs: 0 }), true);
    clock.advanceBy(999);
    expect(viewed.evictOne("page")).toBe(false);
    clock.advanceBy(1);
    expect([viewed.evictOne("page"), counts.evictions]).toEqual([true, 1]);
  });

  test.each([
    ["persistent", true],
    ["in-memory", false],
  ])("eviction skips a busy %s object and takes the next one of its type", (_kind, isStored) => {
    const { counts, evicted, objectOf, viewed } = setUp();
    viewed.markUsed("cart", objectOf("other type"), isStored);
    viewed.markUsed("page", objectOf("busy", { isBusy: true }), isStored);
    viewed.markUsed("page", objectOf("idle"), isStored);
    expect([viewed.evictOne("page"), viewed.evictOne("page")]).toEqual([false, true]);
    expect([evicted, counts.evictions]).toEqual([["idle"], 1]);
  });

  test("a round of evictions ends once enough memory is free or its quota is used up", () => {
    const { evicted, objectOf, viewed } = setUp();
    for (const name of ["a", "b", "c", "d"]) viewed.markUsed(name, objectOf(name), true);
    expect([viewed.evict("stored", 9, no), viewed.evict("stored", 9, yes, no)]).toEqual([false, false]);
    expect([viewed.evict("stored", 2, yes), evicted]).toEqual([true, ["a", "b"]]);
    viewed.evict("stored", 9, () => viewed.storedBytes > SIZE);
    expect(evicted).toEqual(["a", "b", "c"]);
  });

  test("an unused state handed over by another node is evicted before any running object is", () => {
    const { evicted, objectOf, viewed } = setUp();
    viewed.markUsed("cart", objectOf("stored"), true);
    viewed.markUsed("page", objectOf("running"), false);
    viewed.handed.push(objectOf("handed over"));
    viewed.evict("storeless", 9, yes);
    expect(evicted).toEqual(["handed over", "running"]);
  });
});
