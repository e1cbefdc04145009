import type { Evictable, EvictingBudget } from "../memory/evicting-budget.ts";
import { type Gauges, sumOf } from "../telemetry/gauges.ts";

/** Fraction of its bytes that a log keeps after one eviction. */
const KEPT_IN_EVICTION = 7 / 8;

/** A log whose operations are numbered from 1. Only the latest are kept: a reader that is further behind needs a snapshot. */
export class NumberedLog<Op> implements Evictable {
  bytes = 0;
  /** Ring buffer. Evicted operations leave empty slots. */
  readonly #tail: (Op | undefined)[] = [];
  /** Memory of the operation in each slot, in bytes. */
  readonly #sizes: number[] = [];
  readonly #budget: EvictingBudget;
  readonly #tailOperations: number;
  #start = 0;
  #position = 0;
  #evictedUpTo = 0;

  constructor(tailOperations: number, budget: EvictingBudget) {
    this.#budget = budget;
    budget.users.add(this);
    this.#tailOperations = tailOperations;
  }

  /** Sequence number of the latest operation, or 0 if there is none. */
  get position(): number {
    return this.#position;
  }

  /** The oldest position after which all operations are retained. */
  get floor(): number {
    return Math.max(this.#evictedUpTo, this.#position - this.#tail.length);
  }

  /** @param bytes the memory that the operation retains */
  append(operation: Op, bytes: number): number {
    this.#resize(this.#position % this.#tailOperations, bytes);
    this.#position += 1;
    if (this.#tail.length < this.#tailOperations) {
      this.#tail.push(operation);
    } else {
      this.#tail[this.#start] = operation;
      this.#start = (this.#start + 1) % this.#tailOperations;
    }
    this.#budget.makeRoom();
    return this.#position;
  }

  evict(): void {
    const targetBytes = this.bytes * KEPT_IN_EVICTION;
    for (this.#evictedUpTo = this.floor; this.bytes > targetBytes; this.#evictedUpTo += 1) {
      const slot = this.#evictedUpTo % this.#tailOperations;
      this.#tail[slot] = undefined;
      this.#resize(slot, 0);
    }
  }

  /** Returns the operation after a retained position, or undefined if there is none yet. */
  next(position: number): Op | undefined {
    return position < this.#position ? this.#tail[position % this.#tailOperations] : undefined;
  }

  /** Returns up to `limit` operations after `position`, in order. Returns undefined if they are no longer retained. */
  after(position: number, limit: number): readonly Op[] | undefined {
    if (position < this.#evictedUpTo) return undefined;
    const missing = this.#position - position;
    if (missing < 0 || missing > this.#tail.length) return undefined;
    const operations: Op[] = [];
    const count = Math.min(missing, limit);
    const first = this.#start + this.#tail.length - missing;
    for (let index = 0; index < count; index += 1) {
      operations.push(this.#tail[(first + index) % this.#tail.length] as Op);
    }
    return operations;
  }

  readGauges(gauges: Gauges): void {
    const bytes = sumOf(this.#tail.keys(), (slot) =>
      this.#tail[slot] === undefined ? 0 : (this.#sizes[slot] ?? 0),
    );
    gauges.counts({ numberedLogBytes: this.bytes });
    gauges.holds({ numberedLogBytes: bytes, [this.#budget.limit]: bytes });
  }

  #resize(slot: number, bytes: number): void {
    const growth = bytes - (this.#sizes[slot] ?? 0);
    this.#sizes[slot] = bytes;
    this.bytes += growth;
    this.#budget.take(growth);
  }
}
