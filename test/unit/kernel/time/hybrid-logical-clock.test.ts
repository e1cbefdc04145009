import { expect, test } from "vitest";
import { HybridClock, packStamp, unpackStamp } from "../../../../src/kernel/time/hybrid-logical-clock.ts";

test.each([1, 36 ** 4 - 1, 36 ** 4, Date.UTC(2027, 0, 8, 1, 2, 3, 4), 36 ** 9 - 1])(
  "a stamp has the time in nine base-36 digits, then the counter in four (%d ms)",
  (wallMs) => {
    const clock = new HybridClock();
    const stamps = Array.from({ length: 38 }, () => clock.next({ monotonicMs: 0, wallMs }));
    const wall = wallMs.toString(36).padStart(9, "0");
    expect([stamps[0], stamps[37]]).toEqual([`${wall}0000`, `${wall}0011`]);
    expect(stamps.map((stamp) => unpackStamp(packStamp(stamp)))).toEqual(stamps);
  },
);
