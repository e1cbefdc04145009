import { expect, test } from "vitest";
import { REFUSAL_BACKOFF_MS } from "../../../../src/drivers/jetstream/limits.ts";
import { RefusalBackoff } from "../../../../src/drivers/jetstream/refusal-backoff.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

function setUp() {
  const clock = new VirtualClock();
  return { clock, refusals: new RefusalBackoff(clock, new SeededRandom("refusals")) };
}

test("rejected lease requests back off during a long JetStream leader election", () => {
  const { clock, refusals } = setUp();
  let refused = 0;
  const ask = (): void => {
    refused += 1;
    refusals.add(ask);
  };
  for (let each = 0; each < 10; each += 1) ask();
  clock.runUntil(REFUSAL_BACKOFF_MS.first / 2 - 1);
  expect(refused).toBe(10);
  clock.runUntil(REFUSAL_BACKOFF_MS.first);
  expect(refused).toBe(20);
  clock.runUntil(10_000);
  expect(refused / 10).toBeGreaterThanOrEqual(10_000 / REFUSAL_BACKOFF_MS.last);
  expect(refused / 10).toBeLessThan(60);
  refusals.reset();
  const before = refused;
  clock.runUntil(10_000 + REFUSAL_BACKOFF_MS.last + REFUSAL_BACKOFF_MS.first);
  expect(refused).toBeGreaterThanOrEqual(before + 20);
});

test("the backoff timer for rejected lease requests runs no callbacks after it is stopped", () => {
  const { clock, refusals } = setUp();
  let callbacks = 0;
  refusals.add(() => {
    callbacks += 1;
  });
  refusals.stop();
  clock.runUntil(10_000);
  expect(callbacks).toBe(0);
});
