import { type Clock, monotonicNow } from "../../../kernel/time/clock.ts";

/** The smallest window, as a fraction of `limits.objectBytes`. It is also the step by which a reduced window grows. */
const STEP_SHARE = 1 / 128;
/** After a reduction, the window grows by steps for this long, which is the most that an `onStop` is awaited. Otherwise it doubles. */
const CAUTION_MS = 10_000;

/**
 * Limits the memory of the evicted objects whose `onStop` runs at one time, like a congestion window. Slow hooks must overlap to keep
 * up with new objects. But each hook may start further objects, and nothing tells beforehand how many.
 */
export class StopWindow {
  readonly #clock: Clock;
  readonly #stepBytes: number;
  #bytes: number;
  /** True if an eviction had to wait since the last `adjust`. */
  #wasFull = false;
  #reducedAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, limitBytes: number) {
    this.#clock = clock;
    this.#stepBytes = limitBytes * STEP_SHARE;
    this.#bytes = this.#stepBytes;
  }

  /** One object may always stop, however large it is. */
  admits(stoppingBytes: number): boolean {
    const isFull = stoppingBytes >= this.#bytes;
    this.#wasFull ||= isFull;
    return !isFull;
  }

  /** Called at regular intervals. @param isCongested true if the objects that the hooks have started take too much memory */
  adjust(stoppingBytes: number, isCongested: boolean): void {
    const nowMs = monotonicNow(this.#clock);
    if (isCongested) {
      this.#bytes = Math.max(this.#stepBytes, Math.min(this.#bytes, stoppingBytes / 2));
      this.#reducedAtMs = nowMs;
    } else if (this.#wasFull) {
      const isCautious = nowMs - this.#reducedAtMs < CAUTION_MS;
      this.#bytes = isCautious ? this.#bytes + this.#stepBytes : 2 * Math.max(this.#bytes, stoppingBytes);
    }
    this.#wasFull = false;
  }
}
