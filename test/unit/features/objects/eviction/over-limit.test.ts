import { expect, test } from "vitest";
import { ObjectCounts } from "../../../../../src/features/objects/counts.ts";
import type { Evictable } from "../../../../../src/features/objects/eviction/lru-list.ts";
import { ObjectMemory } from "../../../../../src/features/objects/eviction/object-memory.ts";
import { StopWindow } from "../../../../../src/features/objects/eviction/stop-window.ts";
import type { ObjectStart } from "../../../../../src/features/objects/eviction/waiting-starts.ts";
import { ByteBudget } from "../../../../../src/kernel/memory/byte-budget.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";

const LIMIT_BYTES = 128_000;

function setUp() {
  const clock = new VirtualClock();
  const memory = new ObjectMemory(new ByteBudget("objectBytes", LIMIT_BYTES), clock, new ObjectCounts());
  return { clock, memory };
}

function startOf(name: string, parts: Partial<ObjectStart> = {}): ObjectStart {
  return {
    type: "cart",
    hasOnStop: false,
    name: () => name,
    isAwaited: () => true,
    requestedAtMs: () => 0,
    expectedBytes: () => 1_000,
    isForOnStop: () => false,
    markForOnStop: () => undefined,
    isBehindOwnType: () => false,
    isNewerThanStops: () => false,
    isNested: () => false,
    isOverdue: () => false,
    isUrgent: () => false,
    ...parts,
  };
}

test("a node at its memory limit lets only two more large objects start until memory is freed", () => {
  const { clock, memory } = setUp();
  const bytes = LIMIT_BYTES / 2;
  const startThreeOnFullNode = (): readonly boolean[] => {
    memory.add(LIMIT_BYTES + 1);
    const started = ["a", "b", "c"].map((name) => {
      void memory.waitForRoom(startOf(name, { expectedBytes: () => bytes }));
      clock.advanceBy(1_000);
      if (memory.starts.isEmpty) memory.add(bytes);
      return memory.starts.isEmpty;
    });
    memory.add(-memory.used);
    clock.advanceBy(1_000);
    return started;
  };
  expect(startThreeOnFullNode()).toEqual([true, true, false]);
  expect(startThreeOnFullNode()).toEqual([true, true, false]);
});

test("objects started above the memory limit are evicted first, unless they have registered names", () => {
  const { clock, memory } = setUp();
  memory.stoppingBytes = LIMIT_BYTES;
  memory.add(LIMIT_BYTES);
  const evicted: string[] = [];
  for (const name of ["named", "plain"]) {
    const entry: Evictable = {
      ...{ list: undefined, older: undefined, newer: undefined },
      bytes: 1_000,
      hasEntries: name === "named",
      hasOnStop: false,
      usedAtMs: 0,
      evict: () => evicted.push(name) > 0,
    };
    memory.add(entry.bytes);
    memory.markUsed(entry);
    memory.markStarted(entry, startOf(name, { isForOnStop: () => true }));
  }
  void memory.waitForRoom(startOf("waiting"));
  clock.advanceBy(100);
  expect(evicted).toEqual(["plain"]);
});

test("the limit on concurrent evictions grows only while it is holding evictions back", () => {
  const window = new StopWindow(new VirtualClock(), LIMIT_BYTES);
  const firstBytes = LIMIT_BYTES / 128;
  expect(window.admits(firstBytes)).toBe(false);
  window.adjust(firstBytes, false);
  for (let review = 0; review < 10; review += 1) window.adjust(0, false);
  expect([window.admits(2 * firstBytes - 1), window.admits(2 * firstBytes)]).toEqual([true, false]);
});
