/** The initial and the minimum number of concurrent requests. */
const INITIAL_SIZE = 32;
const MIN_SIZE = 8;
/** The window size to use when the first reply of a burst is slow. */
const HIGH_LATENCY_SIZE = 256;
/** Slots kept between bursts per millisecond of base latency, so that a high-latency store keeps a larger window. */
const IDLE_SLOTS_PER_MS = 16;
/** How long requests may queue inside the store, beyond twice its base latency. */
const QUEUED_MS = 300;
/** A store with a high latency has few round trips in which to grow: each reply adds one slot per 100 ms of latency. */
const GROWTH = { perMs: 0.01, most: 16 } as const;
/** The window does not grow while more than this fraction of requests is rejected. */
const REJECTED_SHARE = 0.05;
/** The weight of one result in the moving average of that fraction. */
const WEIGHT = 1 / 32;

/** The number of requests in flight when a request was sent, including that request. */
export interface Load {
  /** Counts only requests of the same kind. */
  readonly own: number;
  readonly all: number;
}

/**
 * The adaptive concurrency limit for a store. It grows while replies do not get slower. It shrinks when requests merely queue
 * inside the store, where they cannot be merged, dropped or reordered.
 */
export class StoreWindow {
  size: number;
  /** The latency of a request that does not queue. */
  baseMs = 0;
  /** The fraction of recent requests that were rejected, from 0 to 1. */
  rejectedShare = 0;
  readonly #maxSize: number;
  /** The load at which `baseMs` was measured. */
  #baseLoad: Load | undefined;

  constructor(max: number) {
    this.#maxSize = max;
    this.size = Math.min(max, INITIAL_SIZE);
  }

  /** @param needed the number of slots in use if requests are waiting for a slot, and otherwise 0 */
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
      // Grow from `needed`, so that hung requests do not block others while the store is answering.
      this.#resize(Math.max(this.size, needed) + growth);
    }
  }

  /** A late reply restores the slot that its timeout removed. Its latency is ignored, because it may reflect an outage. */
  answeredLate(): void {
    if (this.size < HIGH_LATENCY_SIZE) this.#resize(this.size + 1);
  }

  rejected(inFlight: number): void {
    this.rejectedShare += (1 - this.rejectedShare) * WEIGHT;
    this.#resize((this.rejectedShare < REJECTED_SHARE ? this.size : Math.min(this.size, inFlight)) - 1);
  }

  timedOut(): void {
    this.#resize(this.size - 1);
  }

  /** Widens the window when the first reply of a burst is slow, because a high-latency store needs many concurrent requests. */
  expectHighLatency(): void {
    this.#resize(Math.max(this.size, HIGH_LATENCY_SIZE));
  }

  /**
   * Shrinks the window when idle, as the store may be slower by the next burst. A fast store regains it within a few round trips.
   */
  idle(): void {
    this.#resize(Math.min(Math.max(this.size, INITIAL_SIZE), INITIAL_SIZE + this.baseMs * IDLE_SLOTS_PER_MS));
  }

  #resize(size: number): void {
    this.size = Math.min(this.#maxSize, Math.max(MIN_SIZE, size));
  }
}
