import type { NodeId } from "../../kernel/ids.ts";

const MAX_NODES = 4_096;

/**
 * The highest id of a call that each node has sent to this one. When this node stops, a stalled caller gets that id, and so knows
 * which of its calls never arrived. An id that is too high is safe: it only leaves more outcomes unknown.
 */
export class ReceivedCalls {
  readonly #lastIds = new Map<NodeId, number>();
  /** The highest id that was evicted. It stands in for unknown nodes, because any of them may be one that has returned. */
  #evictedId = 0;

  lastIdOf(node: NodeId): number {
    return this.#lastIds.get(node) ?? this.#evictedId;
  }

  record(node: NodeId, id: number): void {
    if (id <= this.lastIdOf(node)) return;
    this.#lastIds.set(node, id);
    if (this.#lastIds.size <= MAX_NODES) return;
    const [oldest] = this.#lastIds;
    if (oldest === undefined) return;
    this.#lastIds.delete(oldest[0]);
    this.#evictedId = Math.max(this.#evictedId, oldest[1]);
  }

  /** Only for a node that has left. One that is down for another cause may return with its calls still open. */
  forget(node: NodeId): void {
    this.#lastIds.delete(node);
  }
}
