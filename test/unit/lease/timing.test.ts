import { expect, test } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { ReconnectBackoff } from "../../../src/lease/link.ts";
import { leaseTimes, majorityOf } from "../../../src/lease/settings.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

test("the clock error margin shortens a holder's lease and lengthens a server's recovery delay", () => {
  expect(leaseTimes({ ttlMs: 6_000, clockRateBound: 0.125, serverStepMs: 100 })).toEqual({
    lifeMs: 6_000 - 750 - 100 - 5,
    guardMs: 6_000 + 750 + 100,
    renewEveryMs: 2_000,
    requestMs: 1_000,
  });
});

test("a lease quorum is more than half of the lease servers", () => {
  expect([1, 2, 3, 4, 5, 7].map(majorityOf)).toEqual([1, 2, 2, 3, 3, 4]);
});

test("reconnects to a lease server back off up to a maximum delay", () => {
  const clock = new VirtualClock();
  const needs = { clientName: "a", clock, random: new SeededRandom("redial") };
  const backoff = new ReconnectBackoff(needs, { first: 10, last: 1_000 });
  const nextDelayMs = () => {
    const sinceMs = clock.now().monotonicMs;
    backoff.schedule(() => {});
    clock.runNext();
    return clock.now().monotonicMs - sinceMs;
  };
  const longestMs = Math.max(...Array.from({ length: 30 }, nextDelayMs));
  expect(longestMs).toBeGreaterThan(500);
  expect(longestMs).toBeLessThanOrEqual(1_000);
  backoff.reset();
  expect(nextDelayMs()).toBeLessThanOrEqual(10);
  backoff.schedule(() => {});
  backoff.stop();
  expect(clock.pending).toBe(0);
});
