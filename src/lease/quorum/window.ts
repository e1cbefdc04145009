import { MAX_CONCURRENT_BALLOTS } from "../limits.ts";

/** A command's slot in the `BallotWindow`, either running or queued. */
export interface BallotSlot {
  /** Moves the ballot to the urgent queue. */
  prioritize(): void;
  /** Frees the slot when the ballot has finished or is cancelled. Idempotent. */
  end(): void;
}

interface QueuedBallot {
  /** Undefined once running. Cleared so that a set's discarded storage does not keep the whole command alive through it. */
  run: (() => void) | undefined;
}

/**
 * Limits how many ballots one node runs at once. When a node with thousands of names dies, all their waiters start at the same
 * moment, and without a limit all those ballots would time out. So ballots are queued, and those that start together share
 * requests.
 */
export class BallotWindow {
  readonly #urgent = new Set<QueuedBallot>();
  readonly #normal = new Set<QueuedBallot>();
  #running = 0;

  /** @param run called later by `admit`, never synchronously */
  enter(run: () => void, isUrgent: boolean): BallotSlot {
    const waiting: QueuedBallot = { run };
    (isUrgent ? this.#urgent : this.#normal).add(waiting);
    let hasEnded = false;
    return {
      prioritize: () => {
        if (this.#normal.delete(waiting)) this.#urgent.add(waiting);
      },
      end: () => {
        if (hasEnded) return;
        hasEnded = true;
        this.#urgent.delete(waiting);
        this.#normal.delete(waiting);
        if (waiting.run === undefined) this.#running -= 1;
      },
    };
  }

  /** Starts as many queued ballots as the limit allows. */
  admit(): void {
    for (const queue of [this.#urgent, this.#normal]) {
      for (const waiting of queue) {
        if (this.#running >= MAX_CONCURRENT_BALLOTS) return;
        queue.delete(waiting);
        const { run } = waiting;
        waiting.run = undefined;
        this.#running += 1;
        run?.();
      }
    }
  }
}
