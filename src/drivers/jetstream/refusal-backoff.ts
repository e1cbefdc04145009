import { exponentialBackoff, fraction, type Random } from "../../kernel/random.ts";
import type { Cancel, Clock } from "../../kernel/time/clock.ts";
import { REFUSAL_BACKOFF_MS } from "./limits.ts";

/**
 * Delays failure replies for requests that the stream rejected, because callers retry immediately. During a leader election,
 * which can take 10 s, that would cause thousands of useless requests per second. So rejections are reported in batches, after a
 * delay that grows until the stream accepts an entry.
 */
export class RefusalBackoff {
  readonly #clock: Clock;
  readonly #random: Random;
  #waiting: (() => void)[] = [];
  #cancel: Cancel = () => undefined;
  #rounds = 0;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /** @param reply called after the delay, unless `stop` is called first */
  add(reply: () => void): void {
    this.#waiting.push(reply);
    if (this.#waiting.length > 1) return;
    const backoffMs = exponentialBackoff(REFUSAL_BACKOFF_MS, this.#rounds);
    this.#rounds += 1;
    // Wait at least half the backoff, because a delay near 0 would waste a round.
    this.#cancel = this.#clock.after(backoffMs * (0.5 + fraction(this.#random) / 2), () => {
      for (const each of this.#waiting.splice(0)) each();
    });
  }

  /** Resets the backoff. The stream has accepted an entry, so it has a leader again. */
  reset(): void {
    this.#rounds = 0;
  }

  stop(): void {
    this.#cancel();
    this.#waiting = [];
  }
}
