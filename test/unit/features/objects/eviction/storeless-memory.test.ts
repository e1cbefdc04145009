import { describe, expect, test } from "vitest";
import { LimitExceededError } from "../../../../../src/kernel/errors/errors.ts";
import { LIMIT, no, SIZE, setUpMemory, yes } from "./memory-fakes.ts";

const EVICT_ABOVE = (7 * LIMIT) / 8;
const STORELESS_START = (3 * LIMIT) / 4;

describe("memory limits", () => {
  test.each([
    ["start until they use 3/4", "storelessStart", 3 / 4],
    ["grow until they use 7/8", "storelessGrowth", 7 / 8],
    ["move in from other nodes until they use 150%", "handover", 3 / 2],
  ] as const)("in-memory objects may %s of the node's memory limit", (_claim, use, share) => {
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

  test("a node evicts no more watched objects than it takes to fit a new object", () => {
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
    ["evicts a watched in-memory object rather than refuse to start a new object", yes, ["a"]],
    ["does not evict a watched in-memory object for a new object that can still wait", no, []],
  ])("a full node %s", (_claim, isUrgent, names) => {
    const { addViewedStoreless, clock, evicted, fillTo, wait } = setUpMemory();
    for (const name of ["a", "b"]) addViewedStoreless(name);
    fillTo(LIMIT + 1);
    wait({ isUrgent });
    clock.advanceBy(100);
    expect(evicted).toEqual(names);
  });

  test("a user who takes too much memory does not stop other users from starting objects", () => {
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

  test("a full node gives a heavy user no more memory than evictions can free", () => {
    const { addViewedStoreless, fillTo, memory } = setUpMemory();
    addViewedStoreless("watched", { bytes: 10 });
    fillTo(LIMIT);
    memory.stoppingBytes = 100;
    memory.checkLargeUser(undefined, 110, "Too large");
    expect(() => memory.checkLargeUser(undefined, 111, "Too large")).toThrow(LimitExceededError);
  });
});
