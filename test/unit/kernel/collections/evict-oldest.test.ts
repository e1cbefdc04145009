import { expect, test, vi } from "vitest";
import { evictOldest } from "../../../../src/kernel/collections/evict-oldest.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";

test.each([3, 300])("a table of %i keeps its newest keys through moves, deletions and clear()", (maxSize) => {
  const random = new SeededRandom("evictions");
  const table = new Set<number>();
  let expected: number[] = [];
  for (let step = 0; step < 20_000; step += 1) {
    // In every second phase the keys fit, so nothing is evicted.
    const key = random.u32() % (step % 4_000 < 2_000 ? 3 * maxSize : maxSize >> 1);
    table.delete(key);
    expected = expected.filter((other) => other !== key);
    if (step % 7 !== 0) {
      table.add(key);
      expected = [...expected, key].slice(-maxSize);
    }
    evictOldest(table, maxSize);
    if (step % 100 === 0) expect([...table]).toEqual(expected);
    if (step % 5_001 === 0) {
      table.clear();
      expected = [];
    }
  }
});

test("evictions from a large table do not search it from the start each time", () => {
  const table = new Map<number, true>();
  const keys = vi.spyOn(table, "keys");
  for (let key = 0; key < 5_000; key += 1) evictOldest(table.set(key, true), 1_000);
  expect(keys).toHaveBeenCalledTimes(1);
  expect(table.size).toBe(1_000);
});
