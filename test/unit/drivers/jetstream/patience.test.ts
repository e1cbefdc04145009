import { expect, test } from "vitest";
import { StaleReplyFilter } from "../../../../src/drivers/jetstream/stale-reply-filter.ts";

test("replies to requests sent before a long silence are stale, but replies to later requests are not", () => {
  const patience = new StaleReplyFilter(2_000);
  for (const [number, nowMs] of [
    [1, 0],
    [2, 1_000],
    [3, 2_500],
  ] as const) {
    patience.onSent(number, nowMs);
  }
  // Nothing was received during the silence, so even the recent requests from it are stale.
  expect(patience.isLate(1, 2_600)).toBe(true);
  patience.onSent(4, 2_700);
  expect([patience.isLate(3, 2_710), patience.isLate(4, 2_720)]).toEqual([true, false]);
});

test("slow replies are not stale as long as replies keep arriving", () => {
  const patience = new StaleReplyFilter(2_000);
  for (let number = 1; number <= 10; number += 1) patience.onSent(number, 0);
  for (let number = 1; number <= 10; number += 1) expect(patience.isLate(number, number * 1_900)).toBe(false);
  patience.onSent(11, 100_000);
  expect(patience.isLate(11, 100_001)).toBe(false);
});
