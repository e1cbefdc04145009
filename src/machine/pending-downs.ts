import type { NodeId } from "../kernel/ids.ts";
import type { ScopeSet } from "./scope-set.ts";
import type { NodeEffect } from "./types.ts";

type DownEffect = Extract<NodeEffect, { kind: "down" }>;

/**
 * Holds back `down` effects. If a log message is lost, a process's exit can be reported before its names and memberships are
 * removed here. A monitor fires only once the tables no longer contain the process.
 */
export class PendingDowns {
  readonly #heldByNode = new Map<NodeId, DownEffect[]>();
  /** `down` effects to emit at the end of this step, provided that the tables no longer contain their processes. */
  #downs: DownEffect[] = [];

  add(effect: DownEffect): void {
    this.#downs.push(effect);
  }

  /** A cancelled monitor may already have fired, with its `down` still held back. */
  cancel(monitor: DownEffect["monitor"]): void {
    const isKept = (effect: DownEffect): boolean => effect.monitor !== monitor;
    for (const [node, downs] of this.#heldByNode) this.#heldByNode.set(node, downs.filter(isKept));
  }

  recheckAll(): void {
    for (const node of this.#heldByNode.keys()) this.recheck(node);
  }

  /** Rechecks the node's held-back `down` effects, because its table entries may have changed. */
  recheck(node: NodeId): void {
    const early = this.#heldByNode.get(node);
    if (early === undefined) return;
    this.#heldByNode.delete(node);
    this.#downs = [...early, ...this.#downs];
  }

  emit(scopes: ScopeSet, emit: (effect: DownEffect) => void): void {
    if (this.#downs.length === 0) return;
    const downs = this.#downs;
    this.#downs = [];
    for (const effect of downs) {
      const { pid, node } = effect.down;
      const early = this.#heldByNode.get(node);
      if (pid === undefined || !scopes.hasEntriesOf(pid)) emit(effect);
      else if (early === undefined) this.#heldByNode.set(node, [effect]);
      else early.push(effect);
    }
  }
}
