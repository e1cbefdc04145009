import type { Now } from "../kernel/clock.ts";
import { evictOldest } from "../kernel/evict-oldest.ts";

interface BucketLimits {
  readonly requestsPerSecond: number;
  readonly requestBurst: number;
}

interface Bucket {
  tokens: number;
  atMs: number;
}

/** Maximum number of tracked clients. Beyond it, the least recently seen client is evicted, which resets its bucket to full. */
const MAX_CLIENTS = 10_000;

/** A rate limiter with one token bucket per client address. */
export class RateLimiter {
  readonly #limits: BucketLimits;
  /** Buckets by client address, least recently used first. */
  readonly #buckets = new Map<string, Bucket>();

  constructor(limits: BucketLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.#buckets.size;
  }

  /**
   * Takes a token.
   *
   * @returns 0 if the request is allowed, else the milliseconds that the client must wait
   */
  take(client: string, now: Now): number {
    const { requestBurst, requestsPerSecond } = this.#limits;
    const known = this.#buckets.get(client) ?? { tokens: requestBurst, atMs: now.monotonicMs };
    const refill = ((now.monotonicMs - known.atMs) * requestsPerSecond) / 1_000;
    const left = Math.min(requestBurst, known.tokens + refill);
    this.#buckets.delete(client);
    this.#buckets.set(client, { tokens: left >= 1 ? left - 1 : left, atMs: now.monotonicMs });
    evictOldest(this.#buckets, MAX_CLIENTS);
    return left >= 1 ? 0 : Math.ceil(((1 - left) * 1_000) / requestsPerSecond);
  }
}
