import { LimitExceededError } from "../errors/errors.ts";
import type { MemoryGauge } from "./memory-gauge.ts";

/** While memory is plentiful, a default limit stays this many times above its use, which is beyond all thresholds of a budget. */
const HEADROOM = 4;

/** The part of a default that is allowed even in full memory, so that small work goes on. */
const GUARANTEED_SHARE = 1 / 16;

/** One option under `limits` that bounds memory. A value that the user has set is exact. A default allows only what is free. */
export class MemoryLimit {
  declare readonly limit: string;
  /** The option's value. */
  declare readonly bytes: number;
  /** What is allowed however short memory is. */
  declare readonly guaranteed: number;
  declare protected readonly gauge: MemoryGauge | undefined;

  /** @param gauge given only for a default */
  constructor(limit: string, bytes: number, gauge?: MemoryGauge) {
    this.limit = limit;
    this.bytes = bytes;
    this.guaranteed = gauge === undefined ? bytes : bytes * GUARANTEED_SHARE;
    this.gauge = gauge;
  }

  /** The part of these bytes of Buffers that does not count against a share of the heap. */
  discountOf(bufferBytes: number): number {
    return bufferBytes * (this.gauge?.bufferDiscount ?? 0);
  }
}

/** Counts the memory of a table against one option under `limits`. A default grows beyond its value until memory is short. */
export class ByteBudget extends MemoryLimit {
  used = 0;
  /** The part of `used` that the owner frees by itself when memory is short. */
  evictableBytes = (): number => 0;

  constructor(limit: string, bytes: number, gauge?: MemoryGauge) {
    super(limit, bytes, gauge);
    gauge?.track(this);
  }

  get allowed(): number {
    return this.allowedAt(this.used);
  }

  /** The limit while the budget holds this much. A default is reached exactly when memory is full. */
  allowedAt(usedBytes: number): number {
    if (this.gauge === undefined || usedBytes * HEADROOM <= this.guaranteed) return this.guaranteed;
    const grownBytes = usedBytes * Math.min(HEADROOM, 1 / this.gauge.pressure);
    if (grownBytes >= this.bytes) return grownBytes;
    // Only memory that can really run out takes a share away.
    const freeBytes = usedBytes * Math.min(HEADROOM, 1 / this.gauge.realPressure);
    return Math.max(this.guaranteed, Math.min(this.bytes, freeBytes));
  }

  /** True if this many bytes are within `share` of the limit. */
  allows(usedBytes: number, share = 1): boolean {
    return usedBytes <= this.guaranteed * share || usedBytes <= this.allowedAt(usedBytes) * share;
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
