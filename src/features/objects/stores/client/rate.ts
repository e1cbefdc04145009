/** How long replies must be delayed before the store counts as saturated, and on time before it counts as recovered. */
const EVIDENCE_MS = { saturated: 200, recovered: 1_000 } as const;
/** The rate is an average over about this time, or over three round trips. */
const AVERAGE_MS = 1_000;
/** The store counts as overloaded when refused calls exceed this fraction of its replies. */
const OVERLOAD_SHARE = 0.2;

/**
 * Measures how many requests a store answers per millisecond. That equals its capacity only while it is saturated, which is
 * detected from consistently delayed replies.
 */
export class StoreRate {
  #isSaturated = false;
  /** Reply counts since the last tick. */
  #onTime = 0;
  #delayed = 0;
  /** How long replies have contradicted `#isSaturated`. Undefined if the latest ones agreed with it. */
  #disagreementMs: number | undefined;
  /** Exponentially decaying sums. */
  #replies = 0;
  #refusals = 0;
  #elapsedMs = 0;

  /** The store's capacity in requests per millisecond. Undefined unless the store is saturated. */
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
    const decay = Math.exp(-elapsedMs / Math.max(AVERAGE_MS, 3 * baseMs));
    this.#replies = this.#replies * decay + replies;
    this.#refusals *= decay;
    this.#elapsedMs = this.#elapsedMs * decay + elapsedMs;
    if (this.#disagreementMs !== undefined) this.#disagreementMs += elapsedMs;
    if (replies === 0) return;
    if (isDelayed === this.#isSaturated) this.#disagreementMs = undefined;
    else if (this.#disagreementMs === undefined) {
      this.#disagreementMs = 0;
      // Discard the earlier samples: they measured the callers' demand, not the store's capacity.
      if (isDelayed) this.#clearSums();
    } else if (this.#disagreementMs >= EVIDENCE_MS[isDelayed ? "saturated" : "recovered"]) {
      this.#isSaturated = isDelayed;
      this.#disagreementMs = undefined;
    }
  }

  /** Discards the measurement when the store is idle or unresponsive, because its later speed is unknown. */
  reset(): void {
    this.#isSaturated = false;
    this.#disagreementMs = undefined;
    this.#clearSums();
  }

  #clearSums(): void {
    this.#replies = 0;
    this.#refusals = 0;
    this.#elapsedMs = 0;
  }
}
