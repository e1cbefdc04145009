import { expect, test, vi } from "vitest";
import { SilenceTimer } from "../../../../src/drivers/redis/leases/silence-timer.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { BusyProcessClock } from "../../../../tools/sim/cluster/busy-process-clock.ts";

/** Stalls a node with a request in flight, and returns how many silences are reported in the turn in which it runs `read`. */
function silencesAfterStall(read: (timer: SilenceTimer, sentMs: number) => void): number {
  const time = new VirtualClock();
  const clock = new BusyProcessClock(time);
  const onSilence = vi.fn();
  const timer = new SilenceTimer(clock, 6_000, onSilence);
  const sentMs = timer.sent();
  clock.pause();
  time.runUntil(2_500);
  clock.resume(() => {
    // Reading takes time.
    clock.block(1);
    read(timer, sentMs);
  });
  time.runUntil(2_510);
  return onSilence.mock.calls.length;
}

test("a Redis server is not silent if its reply arrived while the node stalled", () => {
  expect(silencesAfterStall((timer, sentMs) => timer.answered(sentMs))).toBe(0);
});

test("a Redis server is silent if no reply is waiting after the node's stall", () => {
  expect(silencesAfterStall(() => {})).toBe(1);
});

test("no silence is reported for a Redis connection that closed while the node stalled", () => {
  expect(silencesAfterStall((timer) => timer.stop())).toBe(0);
});
