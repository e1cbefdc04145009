import { ObjectCounts } from "../../../../../src/features/objects/counts.ts";
import type { Evictable } from "../../../../../src/features/objects/eviction/lru-list.ts";
import { ObjectMemory } from "../../../../../src/features/objects/eviction/object-memory.ts";
import type { ObjectStart } from "../../../../../src/features/objects/eviction/waiting-starts.ts";
import { ByteBudget } from "../../../../../src/kernel/memory/byte-budget.ts";
import type { MemoryGauge } from "../../../../../src/kernel/memory/memory-gauge.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";

/** Every threshold is a whole number of bytes at this limit. */
export const LIMIT = 384_000;
/** The default size of a fake object: 32 of them fill the node. */
export const SIZE = LIMIT / 32;

export const yes = (): boolean => true;
export const no = (): boolean => false;

export function fakeStart(name: string, parts: Partial<ObjectStart> = {}): ObjectStart {
  return {
    type: "cart",
    hasOnStop: false,
    name: () => name,
    isAwaited: yes,
    requestedAtMs: () => 0,
    expectedBytes: () => 1_000,
    isForOnStop: no,
    markForOnStop: () => undefined,
    isBehindOwnType: no,
    isNewerThanStops: no,
    isNested: no,
    isOverdue: no,
    isUrgent: no,
    ...parts,
  };
}

export interface FakeObject extends Evictable {
  isBusy: boolean;
}

/** Creates an object that has been unused for long. If it is not busy, an eviction takes it off its list. */
export function fakeObject(onEvicted: () => unknown, parts: Partial<FakeObject> = {}): FakeObject {
  const object: FakeObject = {
    list: undefined,
    older: undefined,
    newer: undefined,
    bytes: SIZE,
    hasEntries: false,
    hasOnStop: false,
    usedAtMs: -60_000,
    isBusy: false,
    evict: () => {
      if (object.isBusy) return false;
      object.list?.remove(object);
      onEvicted();
      return true;
    },
    ...parts,
  };
  return object;
}

/** Evicted objects keep their memory until `finishStop`. @param gauge makes the limit a default, which grows */
export function setUpMemory(gauge?: MemoryGauge) {
  const clock = new VirtualClock();
  const counts = new ObjectCounts();
  const budget = new ByteBudget("objectBytes", LIMIT, gauge);
  const memory = new ObjectMemory(budget, clock, counts);
  const evicted: string[] = [];
  const addStored = (name: string, parts: Partial<FakeObject> = {}): FakeObject => {
    const object = fakeObject(() => {
      evicted.push(name);
      memory.stoppingBytes += object.bytes;
    }, parts);
    memory.markUsed(object);
    memory.add(object.bytes);
    return object;
  };
  const addStoreless = (bytes: number): void => {
    memory.storelessBytes += bytes;
    memory.add(bytes);
  };
  const addViewedStoreless = (name: string, parts: Partial<FakeObject> = {}): void => {
    const object = fakeObject(() => {
      evicted.push(name);
      memory.viewed.stopping.push(object);
    }, parts);
    memory.markViewed("page", object, false);
    addStoreless(object.bytes);
  };
  /** Adds or releases memory that cannot be evicted, and ends the turn. */
  const fillTo = (bytes: number): void => {
    memory.add(bytes - memory.used);
    clock.advanceBy(0);
  };
  const finishStop = (): void => {
    memory.stoppingBytes -= SIZE;
    memory.add(-SIZE);
  };
  const wait = (parts: Partial<ObjectStart> = {}): void =>
    void memory.waitForRoom(fakeStart("waiting", parts));
  const actions = { addStored, addStoreless, addViewedStoreless, fillTo, finishStop, wait };
  return { budget, clock, counts, evicted, memory, ...actions };
}
