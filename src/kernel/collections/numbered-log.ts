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
    const slot = this.#position % this.#tailOperations;
    this.#resize(slot, bytes);
    this.#tail[slot] = operation;
    this.#position += 1;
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
    if (position < this.floor || position > this.#position) return undefined;
    const operations: Op[] = [];
    const end = Math.min(this.#position, position + limit);
    for (let at = position; at < end; at += 1) operations.push(this.next(at) as Op);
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
