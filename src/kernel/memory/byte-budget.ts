import { LimitExceededError } from "../errors/errors.ts";
import type { MemoryGauge } from "./memory-gauge.ts";

/** While memory is plentiful, a default limit stays this many times above its use, which is beyond all thresholds of a budget. */
const HEADROOM = 4;

/** The part of a default that no other budget can take away. */
const RESERVED_SHARE = 1 / 16;

/** One option under `limits` that bounds memory. A value that the user has set is exact. A default grows until memory is short. */
export class MemoryLimit {
  declare readonly limit: string;
  /** The option's value. */
  declare readonly bytes: number;
  readonly #gauge: MemoryGauge | undefined;

  /** @param gauge given only for a default */
  constructor(limit: string, bytes: number, gauge?: MemoryGauge) {
    this.limit = limit;
    this.bytes = bytes;
    this.#gauge = gauge;
  }

  /** What is allowed however short memory is. A default loses what budgets have taken beyond their own defaults. */
  get guaranteed(): number {
    const borrowedBytes = this.#gauge?.borrowedBytes ?? 0;
    return borrowedBytes === 0
      ? this.bytes
      : Math.max(this.bytes * RESERVED_SHARE, this.bytes - borrowedBytes);
  }

  /**
   * The limit for a queue that is longer than its default count. A default does not grow for it, because small messages that
   * nothing reads would fill any heap, and allows nothing once memory is full.
   */
  get forLongQueue(): number {
    return (this.#gauge?.pressure ?? 0) < 1 ? this.guaranteed : 0;
  }

  /** The limit for a queue or table that holds this much. A default is reached exactly when memory is full. */
  allowedAt(usedBytes: number): number {
    if (this.#gauge === undefined || usedBytes * HEADROOM <= this.guaranteed) return this.guaranteed;
    const grownBytes = usedBytes * Math.min(HEADROOM, 1 / this.#gauge.pressure);
    return Math.max(this.guaranteed, grownBytes);
  }

  /** True if this many bytes are within `share` of the limit. */
  allows(usedBytes: number, share = 1): boolean {
    return usedBytes <= this.guaranteed * share || usedBytes <= this.allowedAt(usedBytes) * share;
  }
}

/** Counts the memory that a queue or table holds, against one option under `limits`. */
export class ByteBudget extends MemoryLimit {
  used = 0;
  /** The part of `used` that the owner frees by itself when memory is short. It takes nothing away from other budgets. */
  evictableBytes = (): number => 0;

  constructor(limit: string, bytes: number, gauge?: MemoryGauge) {
    super(limit, bytes, gauge);
    gauge?.track(this);
  }

  get allowed(): number {
    return this.allowedAt(this.used);
  }

  /** A quick check that this much more stays below half of `guaranteed`. */
  isAmple(bytes: number): boolean {
    const twice = 2 * (this.used + bytes);
    return twice < this.bytes * RESERVED_SHARE || twice < this.guaranteed;
  }

  /** An empty budget accepts any size, so that a low limit cannot block an item for ever. */
  hasRoom(bytes: number, share = 1): boolean {
    return this.allows(this.used + bytes, share) || this.used === 0;
  }

  /** Counts the bytes, whether or not there is room. */
  take(bytes: number): void {
    this.used += bytes;
  }

  release(bytes: number): void {
    this.used -= bytes;
  }

  /**
   * Creates the error for an exceeded budget.
   *
   * @param what a sentence without a full stop; the limit and its value are appended
   */
  error(what: string): LimitExceededError {
    return new LimitExceededError(this.limit, this.bytes, what);
  }
}
