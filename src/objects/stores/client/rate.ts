/** Replies have to be delayed, or on time, for so long before that counts. */
const EVIDENCE_MS = { saturated: 200, recovered: 1_000 } as const;
/** The rate is an average over about this time, or over three round trips. */
const AVERAGE_MS = 1_000;
/** Refusing more calls than this share of the replies is sustained overload. */
const OVERLOAD_SHARE = 0.2;

/**
 * Measures how many requests a store answers per millisecond. That is its capacity only while it is saturated, which shows in that
 * all of its replies are delayed.
 */
export class StoreRate {
  #isSaturated = false;
  /** Since the last tick. */
  #onTime = 0;
  #delayed = 0;
  /** For how long replies have contradicted `#isSaturated`. Undefined: the last ones did not. */
  #contraryMs: number | undefined;
  /** Sums that decay. */
  #replies = 0;
  #refusals = 0;
  #elapsedMs = 0;

  /** Undefined: the store may be able to do more than it is asked for. */
  get perMs(): number | undefined {
    return this.#isSaturated ? this.#replies / this.#elapsedMs : undefined;
  }

  get isOverloaded(): boolean {
    return this.#refusals > this.#replies * OVERLOAD_SHARE;
  }

  answered(isDelayed: boolean): void {
    if (isDelayed) this.#delayed += 1;
    else this.#onTime += 1;
  }

  refused(): void {
    if (this.#isSaturated) this.#refusals += 1;
  }

  tick(elapsedMs: number, baseMs: number): void {
    const replies = this.#onTime + this.#delayed;
    const isDelayed = this.#delayed > this.#onTime;
    this.#onTime = 0;
    this.#delayed = 0;
    const kept = Math.exp(-elapsedMs / Math.max(AVERAGE_MS, 3 * baseMs));
    this.#replies = this.#replies * kept + replies;
    this.#refusals *= kept;
    this.#elapsedMs = this.#elapsedMs * kept + elapsedMs;
    if (this.#contraryMs !== undefined) this.#contraryMs += elapsedMs;
    if (replies === 0) return;
    if (isDelayed === this.#isSaturated) this.#contraryMs = undefined;
    else if (this.#contraryMs === undefined) {
      this.#contraryMs = 0;
      // Until now, the rate was that of the callers.
      if (isDelayed) this.#forget();
    } else if (this.#contraryMs >= EVIDENCE_MS[isDelayed ? "saturated" : "recovered"]) {
      this.#isSaturated = isDelayed;
      this.#contraryMs = undefined;
    }
  }

  /** The store has nothing to do, or answers nothing. Nobody knows how fast it will be afterwards. */
  reset(): void {
    this.#isSaturated = false;
    this.#contraryMs = undefined;
    this.#forget();
  }

  #forget(): void {
    this.#replies = 0;
    this.#refusals = 0;
    this.#elapsedMs = 0;
  }
}
