/** Before the store has shown what it can do. */
const FIRST = 32;
const LEAST = 8;
/** While the first reply of a burst is long in coming. */
const UNANSWERED = 256;
/** A store with a high latency keeps a larger window between bursts: so many requests per millisecond. */
const KEPT_PER_MS = 16;
/** How long requests may queue inside the store, beyond twice its base latency. */
const QUEUED_MS = 300;
/** A store with a high latency has few round trips in which to grow: each reply adds one slot per 100 ms of latency. */
const GROWTH = { perMs: 0.01, most: 16 } as const;
/** While a larger share of the requests is rejected, the window does not grow. */
const REJECTED_SHARE = 0.05;
/** The weight of one result in that share. */
const WEIGHT = 1 / 32;

/** How many requests a store had when one was sent, itself included. */
export interface Load {
  /** Of the same kind. */
  readonly own: number;
  readonly all: number;
}

/**
 * How many requests a store gets at once. It grows while that does not make replies slower, and shrinks when requests only queue
 * inside the store, where they cannot be merged, dropped or overtaken.
 */
export class StoreWindow {
  size: number;
  /** The latency of a request that does not queue. */
  baseMs = 0;
  /** Of the recent requests, from 0 to 1. */
  rejectedShare = 0;
  readonly #most: number;
  /** When `baseMs` was measured. */
  #baseLoad: Load | undefined;

  constructor(most: number) {
    this.#most = most;
    this.size = Math.min(most, FIRST);
  }

  /** @param needed how many slots are in use, if requests wait for one. Else 0 */
  answered(tookMs: number, load: Load, needed: number): void {
    this.rejectedShare *= 1 - WEIGHT;
    const base = this.#baseLoad;
    if (base === undefined || tookMs <= this.baseMs || (load.own <= base.own && load.all <= base.all)) {
      this.baseMs = tookMs;
      this.#baseLoad = load;
    } else {
      // Queueing makes a reply slower at most in proportion to the load. Beyond that, the store itself has become slower.
      this.baseMs = Math.max(this.baseMs, tookMs * Math.min(1, base.own / load.own, base.all / load.all));
    }
    const allowedMs = 2 * this.baseMs + QUEUED_MS;
    if (tookMs > allowedMs) this.#resize(Math.min(this.size, (load.own * allowedMs) / tookMs));
    else if (needed > 0 && this.rejectedShare < REJECTED_SHARE) {
      const growth = Math.min(GROWTH.most, Math.max(1, this.baseMs * GROWTH.perMs));
      // From `needed`, so that requests that hang do not keep others from a store that answers.
      this.#resize(Math.max(this.size, needed) + growth);
    }
  }

  /** It gives back the slot that the timeout took. Its latency may be that of an outage, and says nothing. */
  answeredLate(): void {
    if (this.size < UNANSWERED) this.#resize(this.size + 1);
  }

  rejected(inFlight: number): void {
    this.rejectedShare += (1 - this.rejectedShare) * WEIGHT;
    this.#resize((this.rejectedShare < REJECTED_SHARE ? this.size : Math.min(this.size, inFlight)) - 1);
  }

  timedOut(): void {
    this.#resize(this.size - 1);
  }

  /** The first reply of a burst takes long, so the store may need many requests at once. */
  expectHighLatency(): void {
    this.#resize(Math.max(this.size, UNANSWERED));
  }

  /** The store may be slower by the next burst. A fast one gets its window back within a few round trips. */
  idle(): void {
    this.#resize(Math.min(Math.max(this.size, FIRST), FIRST + this.baseMs * KEPT_PER_MS));
  }

  #resize(size: number): void {
    this.size = Math.min(this.#most, Math.max(LEAST, size));
  }
}
