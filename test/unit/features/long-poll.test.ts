import { expect, test, vi } from "vitest";
import { longPoll } from "../../../src/features/methods/long-poll.ts";
import { Deadline, Deadlines } from "../../../src/runtime/scheduling/deadlines.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

test("a simulated long poll times out in background time", () => {
  const [clock, background] = [new VirtualClock(), new VirtualClock()];
  const skipping = { background, leases: background, skippedMs: 0 };
  const deadlines = new Deadlines(Object.defineProperty(clock, "skipping", { value: skipping }));
  const expire = vi.fn();
  const call = Object.assign(new Deadline(deadlines, expire), {
    timeoutMs: 100,
    promise: new Promise(() => {}),
  });
  call.set(call.timeoutMs);
  void longPoll(deadlines, call as never);
  clock.advanceBy(200);
  expect(expire).not.toHaveBeenCalled();
  background.advanceBy(200);
  expect(expire).toHaveBeenCalledOnce();
});
