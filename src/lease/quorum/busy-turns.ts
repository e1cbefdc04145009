import { RESERVATION_MS } from "../limits.ts";
import type { QuorumCore } from "./core.ts";

/**
 * The free names that are left to a waiter on a busy node. That node reads its notice after one job, and may ask only after the
 * next. The servers still serve it after their own reservation has ended, unless another waiter asks first.
 */
export class BusyTurns {
  readonly #core: QuorumCore;
  readonly #turns = new Map<string, { readonly owner: string; readonly cancel: () => void }>();

  constructor(core: QuorumCore) {
    this.#core = core;
  }

  begin(name: string, owner: string): void {
    this.end(name);
    const cancel = this.#core.after(2 * this.#core.jobMsOf(owner) + RESERVATION_MS, () =>
      this.#turns.delete(name),
    );
    this.#turns.set(name, { owner, cancel });
  }

  end(name: string): void {
    this.#turns.get(name)?.cancel();
    this.#turns.delete(name);
  }

  /** False as soon as the node is idle again, or may have failed. */
  has(name: string): boolean {
    const turn = this.#turns.get(name);
    return turn !== undefined && this.#core.jobMsOf(turn.owner) > 0;
  }
}
