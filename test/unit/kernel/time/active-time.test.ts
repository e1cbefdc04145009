import { expect, test } from "vitest";
import { afterActiveTime } from "../../../../src/kernel/time/active-time.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

test("an afterActiveTime() timer fires after its delay unless it is cancelled", () => {
  const clock = new VirtualClock();
  let runs = 0;
  const run = (): void => {
    runs += 1;
  };
  afterActiveTime(clock, 1_000, run);
  const cancel = afterActiveTime(clock, 1_000, run);
  clock.advanceBy(999);
  expect(runs).toBe(0);
  cancel();
  clock.advanceBy(1);
  expect([runs, clock.pending]).toEqual([1, 0]);
});
