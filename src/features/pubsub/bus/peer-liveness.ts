import type { NodeId } from "../../../kernel/ids.ts";

/** Finds the nodes that are up, but do not reply on the subjects of topics. The node's own heartbeats cannot show that. */
export class PeerLiveness {
  /** For each node that is known to route topics over the bus: the probes that were sent since its last reply. */
  readonly #unanswered = new Map<NodeId, number>();
  readonly #unresponsive = new Set<NodeId>();

  isUnresponsive(node: NodeId): boolean {
    return this.#unresponsive.has(node);
  }

  /** True if a node that is still waited for has not replied to the latest probe. */
  get hasLatePeers(): boolean {
    return [...this.#unanswered].some(([node, probes]) => probes > 0 && !this.isUnresponsive(node));
  }

  add(node: NodeId): void {
    if (!this.#unanswered.has(node)) this.#unanswered.set(node, 0);
  }

  /**
   * Records a probe, and returns the nodes that have now missed `maxMissed` earlier ones.
   *
   * @param reachable the nodes whose heartbeats arrive. Failure detection decides about the others
   */
  probed(reachable: ReadonlySet<NodeId>, maxMissed: number): readonly NodeId[] {
    const found: NodeId[] = [];
    for (const [node, probes] of this.#unanswered) {
      this.#unanswered.set(node, reachable.has(node) ? probes + 1 : 0);
      if (reachable.has(node) && probes >= maxMissed && !this.isUnresponsive(node)) found.push(node);
    }
    for (const node of found) this.#unresponsive.add(node);
    return found;
  }

  /** Returns true if the node was unresponsive. */
  replied(node: NodeId): boolean {
    this.#unanswered.set(node, 0);
    return this.#unresponsive.delete(node);
  }

  nodeDown(node: NodeId): void {
    this.#unanswered.delete(node);
    this.#unresponsive.delete(node);
  }
}
