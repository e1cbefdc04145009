import { LimitExceededError } from "./errors.ts";

/** Counts the memory that a queue or table holds, against one option under `limits`. */
export class ByteBudget {
  readonly limit: string;
  readonly allowed: number;
  used = 0;

  constructor(limit: string, allowed: number) {
    this.limit = limit;
    this.allowed = allowed;
  }

  /** An empty budget accepts any size, so that a low limit cannot block an item for ever. */
  hasRoom(bytes: number): boolean {
    return this.used + bytes <= this.allowed || this.used === 0;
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
    return new LimitExceededError(this.limit, this.allowed, what);
  }
}
