import type { Cancel, Clock, Now } from "../../../src/kernel/time/clock.ts";
import type { VirtualClock } from "../../../src/testing/virtual-clock.ts";

/**
 * A virtual clock that simulates CPU-bound callbacks: `work` advances the time, and delays the next event loop turn by
 * the same amount.
 */
export class BusyClock implements Clock {
  /** The longest simulated CPU time of a single event loop turn. */
  longestTurnMs = 0;
  readonly #base: VirtualClock;
  #busyUntilMs = 0;

  constructor(base: VirtualClock) {
    this.#base = base;
  }

  work(ms: number): void {
    this.#busyUntilMs = this.now().monotonicMs + ms;
    this.longestTurnMs = Math.max(this.longestTurnMs, this.#aheadMs);
  }

  now(): Now {
    const { monotonicMs, wallMs } = this.#base.now();
    return { monotonicMs: monotonicMs + this.#aheadMs, wallMs: wallMs + this.#aheadMs };
  }

  after(delayMs: number, run: () => void): Cancel {
    return this.#base.after(delayMs + this.#aheadMs, run);
  }

  endOfTurn(run: () => void): void {
    if (this.#aheadMs === 0) this.#base.endOfTurn(run);
    else this.after(0, run);
  }

  get #aheadMs(): number {
    return Math.max(0, this.#busyUntilMs - this.#base.now().monotonicMs);
  }
}
