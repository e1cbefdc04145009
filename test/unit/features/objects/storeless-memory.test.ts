import { describe, expect, test } from "vitest";
import { LimitExceededError } from "../../../../src/kernel/errors.ts";
import { LIMIT, no, SIZE, setUpMemory, yes } from "./memory-fakes.ts";

const EVICT_ABOVE = (7 * LIMIT) / 8;
const STORELESS_START = (3 * LIMIT) / 4;

describe("the memory of objects without a store", () => {
  test.each([
    ["start up to 3/4", "storelessStart", 3 / 4],
    ["grow up to 7/8", "storelessGrowth", 7 / 8],
    ["be handed over up to 3/2", "handover", 3 / 2],
  ] as const)("in-memory objects get only a share of the memory limit: they may %s", (_claim, use, share) => {
    const { addStoreless, memory } = setUpMemory();
    addStoreless(share * LIMIT - 10);
    expect([memory.fitsStoreless(use, 10), memory.fitsStoreless(use, 11)]).toEqual([true, false]);
  });

  test("growing in-memory objects beyond 7/8 of the memory limit throws LimitExceededError", () => {
    const { addStoreless, memory } = setUpMemory();
    addStoreless(EVICT_ABOVE - 1);
    memory.checkGrowth(1);
    expect(() => memory.checkGrowth(2)).toThrow(LimitExceededError);
  });

  test("persistent objects keep 1/4 of the memory limit however much in-memory objects use", () => {
    const { addStoreless, memory } = setUpMemory();
    addStoreless((3 * LIMIT) / 2);
    expect([memory.isFull(LIMIT / 4), memory.isFull(LIMIT / 4 + 1)]).toEqual([false, true]);
  });

  test("watched objects are evicted only as far as a new object needs their memory", () => {
    const { addStoreless, addViewedStoreless, clock, evicted, memory, wait } = setUpMemory();
    for (const name of ["a", "b"]) addViewedStoreless(name, { usedAtMs: 0 });
    addStoreless(STORELESS_START - 2 * SIZE);
    expect(memory.admitsStoreless("storelessStart", 2 * SIZE + 1)).toBe(false);
    expect(memory.admitsStoreless("storelessStart", SIZE)).toBe(true);
    addStoreless(SIZE);
    clock.advanceBy(1_000);
    expect([evicted, clock.pending]).toEqual([["a"], 0]);
    addStoreless(SIZE);
    wait();
    clock.advanceBy(100);
    expect(evicted).toEqual(["a"]);
  });

  test.each([
    ["a growing state", ["storelessGrowth"], 1],
    ["a new object and a growing state", ["storelessStart", "storelessGrowth"], 5],
  ] as const)("watched in-memory objects are evicted to make room for %s", (_need, uses, count) => {
    const { addStoreless, addViewedStoreless, clock, evicted, memory } = setUpMemory();
    for (let index = 0; index < 28; index += 1) addViewedStoreless("watched");
    for (const use of uses) expect(memory.admitsStoreless(use, 1)).toBe(true);
    addStoreless(1);
    clock.advanceBy(0);
    expect(evicted).toHaveLength(count);
  });

  test("new in-memory objects are refused at 150% of the memory limit, even if evictions are pending", () => {
    const { addViewedStoreless, memory } = setUpMemory();
    addViewedStoreless("watched", { bytes: (3 * LIMIT) / 2 - 1 });
    expect([1, 2].map((bytes) => memory.admitsStoreless("storelessStart", bytes))).toEqual([true, false]);
  });

  test.each([
    ["is evicted for a start about to be refused", yes, ["a"]],
    ["stays while a start can still wait", no, []],
  ])("a watched in-memory object is evicted only as a last resort: it %s", (_claim, isUrgent, names) => {
    const { addViewedStoreless, clock, evicted, fillTo, wait } = setUpMemory();
    for (const name of ["a", "b"]) addViewedStoreless(name);
    fillTo(LIMIT + 1);
    wait({ isUrgent });
    clock.advanceBy(100);
    expect(evicted).toEqual(names);
  });

  test("when one user holds much of the memory, other users may start objects up to 15/16 of the limit", () => {
    const { addStoreless, memory } = setUpMemory();
    const admitsUpTo = (bytes: number): boolean =>
      memory.admitsStoreless("storelessStart", bytes - memory.storelessBytes);
    addStoreless(21 * SIZE);
    memory.checkLargeUser("storelessStart", 0, "Too large");
    addStoreless(1);
    expect(admitsUpTo(STORELESS_START + 1)).toBe(false);
    memory.checkLargeUser("storelessStart", 0, "Too large");
    expect([admitsUpTo(30 * SIZE), admitsUpTo(30 * SIZE + 1)]).toEqual([true, false]);
    memory.checkLargeUser("storelessStart", 3 * SIZE - 1, "Too large");
    expect(() => memory.checkLargeUser("storelessStart", 3 * SIZE, "Too large")).toThrow("Too large");
    addStoreless(-1);
    expect(admitsUpTo(STORELESS_START + 1)).toBe(false);
  });

  test("a full node refuses a user who holds much of its memory, unless evictions will make room", () => {
    const { addViewedStoreless, fillTo, memory } = setUpMemory();
    addViewedStoreless("watched", { bytes: 10 });
    fillTo(LIMIT);
    memory.stoppingBytes = 100;
    memory.checkLargeUser(undefined, 110, "Too large");
    expect(() => memory.checkLargeUser(undefined, 111, "Too large")).toThrow(LimitExceededError);
  });
});
