import { expect, test } from "vitest";
import { comparison, numbered, stallNote, written } from "../../../../examples/ap-and-cp/story.ts";
import { AVAILABLE, STRICT } from "./timelines.ts";

test.each([
  [0, "0 ms"],
  [0.04, "0.0 ms"],
  [0.46, "0.5 ms"],
  [36.3, "36 ms"],
  [999.6, "1,000 ms"],
  [5_053, "5,053 ms"],
  [1_234_567, "1,234,567 ms"],
])("%d milliseconds are formatted as %s", (ms, text) => {
  expect(written(ms)).toBe(text);
});

test("consecutive numbers are formatted as a range", () => {
  expect(numbered([3, 4, 5, 9, 11, 12])).toBe("numbers 3 to 5, 9, 11 to 12");
  expect(numbered([7])).toBe("number 7");
});

test("the AP/CP example reports an unusually long pause of its periodic job", () => {
  expect(stallNote([AVAILABLE, STRICT])).toBeUndefined();
  expect(stallNote([AVAILABLE, { ...STRICT, stallMs: 1_234 }])).toContain("paused for up to 1,234 ms");
});

test("the AP/CP example's comparison table handles a run in which no failover happens", () => {
  const [east] = AVAILABLE.holdings;
  if (east === undefined) throw new Error("there are two");
  const alone = comparison([{ ...AVAILABLE, holdings: [east] }]);
  expect(alone).toContainEqual(["from the cut to the next start", "nobody else starts"]);
  const early = comparison([{ ...AVAILABLE, healMs: 9_000 }]);
  expect(early).toContainEqual(["from the heal to one again", "it was one before"]);
});
