import { BoundedQueue } from "../kernel/collections/bounded-queue.ts";
import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { ScopeSet } from "./scope-set.ts";
import type { NodeEffect } from "./types.ts";

type DownEffect = Extract<NodeEffect, { kind: "down" }>;

/** With up to this many effects held back for a node, each of its frames rechecks them all. */
const MAX_RECHECKED = 16;

/**
 * Holds back `down` effects. If a log message is lost, a process's exit can be reported before its names and memberships are
 * removed here. A monitor fires only once the tables no longer contain the process.
 */
export class PendingDowns {
  readonly #heldByNode = new Map<NodeId, BoundedQueue<DownEffect>>();
  /** The monitors in `#heldByNode` that have not been cancelled. */
  readonly #heldMonitors = new Set<DownEffect["monitor"]>();
  /** `down` effects to emit at the end of this step, provided that the tables no longer contain their processes. */
  #downs: DownEffect[] = [];

  add(effect: DownEffect): void {
    this.#downs.push(effect);
  }

  /** A cancelled monitor may already have fired, with its `down` still held back. */
  cancel(monitor: DownEffect["monitor"]): void {
    this.#heldMonitors.delete(monitor);
  }

  recheckAll(): void {
    for (const node of this.#heldByNode.keys()) this.recheck(node);
  }

  /**
   * Rechecks the node's held-back `down` effects, because its table entries may have changed.
   *
   * @param scopes if given, a long queue is rechecked only up to the first process that still has entries. A log is repaired in
   * order, so the later ones mostly have entries too. The next tick finds the exceptions.
   */
  recheck(node: NodeId, scopes?: ScopeSet): void {
    const held = this.#heldByNode.get(node);
    if (held === undefined) return;
    const early: DownEffect[] = [];
    for (let effect = held.peek(); effect !== undefined; effect = held.peek()) {
      const { pid } = effect.down;
      if (held.length > MAX_RECHECKED && pid !== undefined && scopes?.hasEntriesOf(pid)) break;
      held.shift();
      if (this.#heldMonitors.delete(effect.monitor)) early.push(effect);
    }
    if (held.length === 0) this.#heldByNode.delete(node);
    this.#downs = [...early, ...this.#downs];
  }

  emit(scopes: ScopeSet, emit: (effect: DownEffect) => void): void {
    if (this.#downs.length === 0) return;
    const downs = this.#downs;
    this.#downs = [];
    for (const effect of downs) {
      const { pid } = effect.down;
      if (pid === undefined || !scopes.hasEntriesOf(pid)) emit(effect);
      else this.#hold(effect);
    }
  }

  #hold(effect: DownEffect): void {
    const { node } = effect.down;
    getOrCreate(this.#heldByNode, node, () => new BoundedQueue()).push(effect);
    this.#heldMonitors.add(effect.monitor);
  }
}
