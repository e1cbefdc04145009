import type { Clock, Now } from "../../../src/kernel/time/clock.ts";

/** The clocks of one node. They may run fast or slow, and the wall clock may jump. The monotonic clock never goes back. */
export class SkewedClock {
  readonly #global: Clock;
  #rate = 1;
  #sinceGlobalMs: number;
  #sinceLocalMs: number;
  #wallAheadMs = 0;
  /** True while this clock has never been adjusted, and so equals the global clock. */
  #isUnadjusted = true;

  constructor(global: Clock) {
    this.#global = global;
    this.#sinceGlobalMs = global.now().monotonicMs;
    this.#sinceLocalMs = this.#sinceGlobalMs;
  }

  now(): Now {
    const now = this.#global.now();
    if (this.#isUnadjusted) return now;
    const { monotonicMs, wallMs } = now;
    const local = this.#sinceLocalMs + (monotonicMs - this.#sinceGlobalMs) * this.#rate;
    return { monotonicMs: local, wallMs: wallMs - monotonicMs + local + this.#wallAheadMs };
  }

  get isDrifting(): boolean {
    return this.#rate !== 1;
  }

  /** Returns the delay, on the global clock, until this clock reads `localMs`. */
  globalDelayUntil(localMs: number): number {
    return Math.max(0, (localMs - this.now().monotonicMs) / this.#rate);
  }

  setRate(rate: number): void {
    this.#sinceLocalMs = this.now().monotonicMs;
    this.#sinceGlobalMs = this.#global.now().monotonicMs;
    this.#rate = rate;
    this.#isUnadjusted = false;
  }

  stepWall(byMs: number): void {
    this.#wallAheadMs += byMs;
    this.#isUnadjusted = false;
  }
}
