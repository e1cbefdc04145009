import { expect, test } from "vitest";
import { StaleReplyFilter } from "../../../../src/drivers/jetstream/stale-reply-filter.ts";

test("after a connection stalls, replies to the lease requests sent during the stall are discarded", () => {
  const filter = new StaleReplyFilter(2_000);
  for (const [number, nowMs] of [
    [1, 0],
    [2, 1_000],
    [3, 2_500],
  ] as const) {
    filter.onSent(number, nowMs);
  }
  // Nothing was received during the silence, so even the recent requests from it are stale.
  expect(filter.isLate(1, 2_600)).toBe(true);
  filter.onSent(4, 2_700);
  expect([filter.isLate(3, 2_710), filter.isLate(4, 2_720)]).toEqual([true, false]);
});

test("slow replies from a lease server are not discarded as stale while replies keep arriving", () => {
  const filter = new StaleReplyFilter(2_000);
  for (let number = 1; number <= 10; number += 1) filter.onSent(number, 0);
  for (let number = 1; number <= 10; number += 1) expect(filter.isLate(number, number * 1_900)).toBe(false);
  filter.onSent(11, 100_000);
  expect(filter.isLate(11, 100_001)).toBe(false);
});
