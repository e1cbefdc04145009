import { describe, expect, test } from "vitest";
import { HashTable } from "../../../../src/kernel/collections/hash-table.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { heapUsed } from "../../../support/memory/heap.ts";

describe.each<[string, (index: number) => string | number]>([
  ["consecutive integers", (index) => index],
  ["numbers that differ above 32 bits", (index) => index * 2 ** 32],
  ["strings", (index) => (index === 0 ? "" : `name-ü-${index}`)],
])("keys that are %s", (_, keyOf) => {
  test.each([3, 100, 10_000])(
    "hash table behaves like a Map while up to %i keys are added and removed",
    (keys) => {
      const random = new SeededRandom(`table ${keys}`);
      const table = new HashTable<string | number, number>();
      const map = new Map<string | number, number>();
      for (const setsOfTen of [9, 4, 1, 0, 5, 10]) {
        let differences = 0;
        for (let step = 0; step < 4 * keys + 100; step += 1) {
          const key = keyOf(random.u32() % keys);
          if (table.get(key) !== map.get(key) || table.has(key) !== map.has(key)) differences += 1;
          if (step % 7 === 0 && table.firstKey() !== map.keys().next().value) differences += 1;
          if (random.u32() % 10 < setsOfTen) for (const each of [table, map]) each.set(key, step);
          else if (table.delete(key) !== map.delete(key)) differences += 1;
        }
        expect(differences).toBe(0);
        expect(table.size).toBe(map.size);
        expect(table.firstKey()).toBe(map.keys().next().value);
        expect(table.countOldest((step) => step % 5 > 0)).toBe(
          [...map.values(), 0].findIndex((step) => step % 5 === 0),
        );
        expect(table.entries().join(" ")).toBe([...map].join(" "));
      }
    },
  );
});

test.each([256, 2_048])(
  "a hash table can be emptied and refilled in the middle of a resize (growing past %i entries)",
  (rows) => {
    for (const isOldestFirst of [true, false]) {
      const table = new HashTable<number, number>();
      const keys = Array.from({ length: rows + 1 }, (_, key) => key);
      for (const key of keys) table.set(key, key);
      expect((isOldestFirst ? keys : keys.toReversed()).filter((key) => !table.delete(key))).toEqual([]);
      for (const key of keys) table.set(key, key + 1);
      expect(keys.map((key) => table.get(key))).toEqual(keys.map((key) => key + 1));
      expect(table.keys()).toEqual(keys);
    }
  },
);

test("hash table keeps keys with the same hash separate", () => {
  // Among this many keys, about 30 pairs have the same 32-bit hash.
  const keys = 500_000;
  const table = new HashTable<string, number>();
  for (let index = 0; index < keys; index += 1) table.set(`${index}-${index}`, index);
  expect(table.size).toBe(keys);
});

test("hash table frees its memory after shrinking", () => {
  const table = new HashTable<number, number>();
  for (let key = 0; key <= 500_000; key += 1) table.set(key, key);
  const full = heapUsed();
  for (let key = 0; key < 500_000; key += 1) table.delete(key);
  expect(full - heapUsed()).toBeGreaterThan(500_000 * 12);
  expect(table.keys()).toEqual([500_000]);
});
