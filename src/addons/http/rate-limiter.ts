import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import type { Now } from "../../kernel/time/clock.ts";
import { TokenBucket } from "../web/token-bucket.ts";
import type { ServiceLimits } from "./limits.ts";

type BucketLimits = Pick<ServiceLimits, "requestsPerSecond" | "requestBurst">;

/** Maximum number of tracked clients. Beyond it, the least recently seen client is evicted, which resets its bucket to full. */
const MAX_CLIENTS = 10_000;

/** A rate limiter with one token bucket per client address. */
export class RateLimiter {
  readonly #limits: BucketLimits;
  /** Buckets by client address, least recently used first. */
  readonly #buckets = new Map<string, TokenBucket>();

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
    const bucket =
      this.#buckets.get(client) ?? new TokenBucket(requestsPerSecond, requestBurst, now.monotonicMs);
    this.#buckets.delete(client);
    this.#buckets.set(client, bucket);
    evictOldest(this.#buckets, MAX_CLIENTS);
    return bucket.take(now.monotonicMs);
  }
}
