import type { Clock } from "../../../src/kernel/time/clock.ts";
import { DeadlineTimer } from "../../../src/runtime/scheduling/deadline-timer.ts";
import { BusyProcessClock } from "../cluster/busy-process-clock.ts";
import type { SkewedClock } from "../cluster/skewed-clock.ts";

/** A shorter delay would not advance time, and the timer would fire in an endless loop. */
export const CLOCK_RESOLUTION_MS = 0.001;

/** The event loop and the production timer around a bare state machine. A node gets one when it first becomes busy. */
export class EventLoop extends BusyProcessClock {
  readonly timer: DeadlineTimer;
  #isInCallback = false;

  constructor(global: Clock, local: SkewedClock, onDue: () => void, onLateTurn: () => void) {
    super(global);
    const globalDelay = (ms: number): number => local.globalDelayUntil(local.now().monotonicMs + ms);
    const clock: Clock = {
      now: () => local.now(),
      after: (ms, run) => this.after(Math.max(CLOCK_RESOLUTION_MS, globalDelay(ms)), run),
      endOfTurn: (run) => this.endOfTurn(run),
    };
    this.timer = new DeadlineTimer(clock, onDue);
    this.timer.onLateTurn = onLateTurn;
  }

  /** True if whatever reaches the node now must wait for `read`. */
  get isBlocked(): boolean {
    return this.isBusy && !this.#isInCallback;
  }

  override enter = <T>(run: () => T): T => {
    this.#isInCallback = true;
    const result = run();
    this.#isInCallback = false;
    return result;
  };
}
