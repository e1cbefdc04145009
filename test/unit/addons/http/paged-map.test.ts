import fc from "fast-check";
import { expect, test } from "vitest";
import { PagedMap, pageOf } from "../../../../src/addons/http/feeds/paged-map.ts";
import { countCollectionWork } from "../../../support/counted-collections.ts";

function filled(size: number): PagedMap<number> {
  const map = new PagedMap<number>();
  for (let item = 0; item < size; item += 1) map.set(item.toString(3), item);
  return map;
}

function readAll(map: PagedMap<number>, between: (after: string) => void = () => {}): readonly string[] {
  const keys: string[] = [];
  for (let after: string | undefined = ""; after !== undefined; ) {
    between(after);
    const { items, next } = map.page({ prefix: "", after, limit: 100 });
    keys.push(...items.map(([key]) => key));
    after = next;
  }
  return keys;
}

test("a paginated key listing matches a full scan, whatever changed since the previous page", () => {
  const key = fc.string({ unit: fc.constantFrom("0", "1", "2"), maxLength: 3 });
  const query = fc.record({
    prefix: key,
    after: fc.option(key, { nil: undefined }),
    limit: fc.integer({ min: 1, max: 5 }),
  });
  const steps = fc.array(fc.tuple(fc.nat(20), key, query), { maxLength: 60, size: "max" });
  fc.assert(
    fc.property(steps, (drawn) => {
      const map = filled(20);
      for (const [number, changed, asked] of drawn) {
        if (number === 0) map.clear();
        else if (number % 2 === 0) map.delete(changed);
        else map.set(changed, number);
        expect(map.page(asked)).toEqual(pageOf(map, ([each]) => each, asked));
      }
    }),
  );
});

test("paging through a map returns each key once, even after changes force a re-sort", () => {
  const map = filled(20_000);
  const keys = readAll(map);
  for (const key of keys.slice(0, 6_000)) map.delete(key);
  for (const key of keys.slice(0, 3_000)) map.set(key, 0).set(`${key}x`, 0);
  expect(readAll(map)).toEqual([...map.keys()].sort());
});

test("the cost of paging through a map grows linearly with its size, even while keys are deleted", () => {
  const workFor = (size: number): number => {
    const map = filled(size);
    return countCollectionWork(() => readAll(map, (after) => map.delete(after)));
  };
  expect(workFor(10_000)).toBeLessThan(11 * workFor(1_000));
});
