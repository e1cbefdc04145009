import type { Clock } from "../../kernel/clock.ts";
import { fraction, type Random } from "../../kernel/random.ts";

export interface DelayRange {
  readonly min: number;
  readonly max: number;
}

/** A one-way FIFO channel between two connections. Each frame gets its own random delay. */
export class Link {
  /** The loss rate of each active fault on this link. */
  readonly lossRates: number[] = [];
  /** The number of active faults that duplicate frames. */
  duplicateFaults = 0;
  extraDelayMs = 0;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #losses: Random;
  readonly #delayMs: DelayRange;
  readonly #inFlight: (() => void)[] = [];
  #lastAtMs = 0;

  constructor(clock: Clock, random: Random, delayMs: DelayRange) {
    this.#clock = clock;
    this.#random = random;
    this.#losses = random.fork("losses");
    this.#delayMs = delayMs;
  }

  /** The arrival time of the last frame sent, on the monotonic clock. */
  get lastAtMs(): number {
    return this.#lastAtMs;
  }

  /** Decides at random whether the next frame is lost. */
  losesNext(): boolean {
    return this.lossRates.some((share) => fraction(this.#losses) < share);
  }

  send(arrive: () => void, notBeforeMs = 0): void {
    const { min, max } = this.#delayMs;
    const now = this.#clock.now().monotonicMs;
    const delay = min + fraction(this.#random) * (max - min) + this.extraDelayMs;
    const at = Math.max(now + delay, this.#lastAtMs, notBeforeMs);
    this.#lastAtMs = at;
    this.#inFlight.push(arrive);
    // Each timer delivers the oldest frame, so that order is kept even if timers with the same due time fire out of order.
    this.#clock.after(at - now, () => this.#inFlight.shift()?.());
  }
}
