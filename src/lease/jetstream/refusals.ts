import type { Cancel, Clock } from "../../kernel/clock.ts";
import { doubled, fraction, type Random } from "../../kernel/random.ts";
import { REFUSAL_MS } from "./limits.ts";

/**
 * Delays failure replies for requests that the stream rejected, because callers retry immediately. During a leader election,
 * which can take 10 s, that would cause thousands of useless requests per second. So rejections are reported in batches, after a
 * delay that grows until the stream accepts an entry.
 */
export class Refusals {
  readonly #clock: Clock;
  readonly #random: Random;
  #waiting: (() => void)[] = [];
  #cancel: Cancel = () => undefined;
  #rounds = 0;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /** @param tell called after the delay, unless `stop` is called first */
  add(tell: () => void): void {
    this.#waiting.push(tell);
    if (this.#waiting.length > 1) return;
    const spreadMs = doubled(REFUSAL_MS, this.#rounds);
    this.#rounds += 1;
    // Wait at least half the backoff, because a delay near 0 would waste a round.
    this.#cancel = this.#clock.after(spreadMs * (0.5 + fraction(this.#random) / 2), () => {
      const told = this.#waiting;
      this.#waiting = [];
      for (const each of told) each();
    });
  }

  /** Resets the backoff. The stream has accepted an entry, so it has a leader again. */
  taken(): void {
    this.#rounds = 0;
  }

  stop(): void {
    this.#cancel();
    this.#waiting = [];
  }
}
