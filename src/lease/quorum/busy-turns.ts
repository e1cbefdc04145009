import { RESERVATION_MS } from "../limits.ts";
import type { QuorumCore } from "./core.ts";

interface Turn {
  readonly owner: string;
  readonly forMs: number;
  /** Starts the new waiters that are held back, oldest first. */
  readonly starts: (() => void)[];
  cancel(): void;
}

/**
 * The free names that are left to a waiter on a busy node. That node reads its notice after one job, and may ask only after the
 * next. The servers still serve it after their own reservation has ended, unless another waiter asks first.
 */
export class BusyTurns {
  readonly #core: QuorumCore;
  readonly #turns = new Map<string, Turn>();

  constructor(core: QuorumCore) {
    this.#core = core;
  }

  begin(name: string, owner: string): void {
    this.end(name);
    const forMs = 2 * this.#core.jobMsOf(owner) + RESERVATION_MS;
    this.#turns.set(name, {
      owner,
      forMs,
      starts: [],
      cancel: this.#core.after(forMs, () => this.end(name)),
    });
  }

  end(name: string): void {
    const turn = this.#turns.get(name);
    if (turn === undefined) return;
    turn.cancel();
    this.#turns.delete(name);
    for (const start of turn.starts) start();
  }

  /** False as soon as the node is idle again, or may have failed. */
  has(name: string): boolean {
    const turn = this.#turns.get(name);
    return turn !== undefined && this.#core.jobMsOf(turn.owner) > 0;
  }

  /**
   * Starts a new waiter, in order. Between two jobs it waits for the turn to end, or its node would take the name back one job after
   * each release. On an idle node it must get its ticket now, to keep its place among the waiters of other nodes.
   */
  admit(name: string, timeoutMs: number, start: () => void): void {
    const turn = this.#turns.get(name);
    const isBetweenJobs = this.#core.now.monotonicMs - this.#core.stalledAtMs < RESERVATION_MS;
    if (turn !== undefined && timeoutMs > 2 * turn.forMs && isBetweenJobs) turn.starts.push(start);
    else {
      for (const earlier of turn?.starts.splice(0) ?? []) earlier();
      start();
    }
  }
}
