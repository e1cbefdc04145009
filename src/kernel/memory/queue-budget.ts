import { ByteBudget } from "./byte-budget.ts";

/** A reading of the gauge is trusted until the use has changed by this part of the option's value. */
const REREAD_SHARE = 1 / 64;

/**
 * Counts the memory of waiting messages. Unlike a table's, a default never grows beyond its share, because messages that nothing
 * reads would fill any heap, and leave the program no room for its own work.
 */
export class QueueBudget extends ByteBudget {
  /** The part of `used` that lies outside the heap, in long Buffers. */
  bufferBytes = 0;
  /** The latest result of `allowedAt`, and the value of `used` at that time. */
  #lastAllowed = this.guaranteed;
  #lastUsed = 0;

  override allowedAt(): number {
    if (this.gauge === undefined) return this.bytes;
    const shareBytes = this.bytes + this.discountOf(this.bufferBytes);
    this.#lastAllowed = Math.max(this.guaranteed, Math.min(shareBytes, this.used + this.gauge.freeBytes));
    this.#lastUsed = this.used;
    return this.#lastAllowed;
  }

  override allows(usedBytes: number, share = 1): boolean {
    return usedBytes <= this.#knownAllowed() * share || usedBytes <= this.allowed * share;
  }

  /** A quick check that this much more stays below half of the limit. It may be false although that holds. */
  isAmple(bytes: number): boolean {
    const twice = 2 * (this.used + bytes);
    return twice < this.guaranteed || twice < this.#knownAllowed();
  }

  /** What is known to be allowed without the gauge, which takes too long to read for each message. */
  #knownAllowed(): number {
    const isRecent = Math.abs(this.used - this.#lastUsed) < this.bytes * REREAD_SHARE;
    return isRecent ? this.#lastAllowed : this.guaranteed;
  }
}
