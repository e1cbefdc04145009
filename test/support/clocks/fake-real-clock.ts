import { onTestFinished, vi } from "vitest";
import { MAX_TIMER_MS } from "../../../src/kernel/time/clock.ts";
import { realClock } from "../../../src/kernel/time/real-clock.ts";

/** Makes the real clock, which ignores fake timers, follow them until the current test ends. */
export function fakeRealClock(): void {
  const spies = [
    vi
      .spyOn(realClock, "now")
      .mockImplementation(() => ({ monotonicMs: performance.now(), wallMs: Date.now() })),
    vi
      .spyOn(realClock as Required<typeof realClock>, "monotonicMs")
      .mockImplementation(() => performance.now()),
    vi.spyOn(realClock, "endOfTurn").mockImplementation((run) => void setImmediate(run)),
    vi.spyOn(realClock, "after").mockImplementation((delayMs, run) => {
      const timer = setTimeout(run, Math.min(Math.max(0, Math.ceil(delayMs)), MAX_TIMER_MS));
      return () => clearTimeout(timer);
    }),
  ];
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore();
  });
}
