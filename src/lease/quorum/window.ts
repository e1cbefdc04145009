import { HashTable } from "../../kernel/collections/hash-table.ts";
import { MAX_CONCURRENT_BALLOTS } from "../limits.ts";

/** A command's slot in the `BallotWindow`, either running or queued. */
export interface BallotSlot {
  /** Moves the ballot to the urgent queue. */
  prioritize(): void;
  /** Frees the slot when the ballot has finished or is cancelled. Idempotent. */
  end(): void;
}

/**
 * Limits how many ballots one node runs at once. When a node with thousands of names dies, all their waiters start at the same
 * moment, and without a limit all those ballots would time out. So ballots are queued, and those that start together share
 * requests.
 */
export class BallotWindow {
  /** The queued ballots, by number. */
  readonly #urgent = new HashTable<number, () => void>();
  readonly #normal = new HashTable<number, () => void>();
  #lastNumber = 0;
  #running = 0;

  /** @param run called later by `admit`, never synchronously */
  enter(run: () => void, isUrgent: boolean): BallotSlot {
    this.#lastNumber += 1;
    const number = this.#lastNumber;
    (isUrgent ? this.#urgent : this.#normal).set(number, run);
    let hasEnded = false;
    return {
      prioritize: () => {
        const queued = this.#normal.get(number);
        this.#normal.delete(number);
        if (queued !== undefined) this.#urgent.set(number, queued);
      },
      end: () => {
        if (!hasEnded && !this.#urgent.delete(number) && !this.#normal.delete(number)) this.#running -= 1;
        hasEnded = true;
      },
    };
  }

  /** Starts as many queued ballots as the limit allows. */
  admit(): void {
    for (const queue of [this.#urgent, this.#normal]) {
      for (let number = queue.firstKey(); number !== undefined; number = queue.firstKey()) {
        if (this.#running >= MAX_CONCURRENT_BALLOTS) return;
        const run = queue.get(number);
        queue.delete(number);
        this.#running += 1;
        run?.();
      }
    }
  }
}
