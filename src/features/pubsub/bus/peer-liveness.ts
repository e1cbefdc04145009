import type { NodeId } from "../../../kernel/ids.ts";

/** How many peers a round probes without a reason. Probing all would make the traffic of an idle cluster quadratic. */
const ROUTINE_PROBES = 4;

/** Finds the nodes that are up, but do not reply on the subjects of topics. The node's own heartbeats cannot show that. */
export class PeerLiveness {
  /** For each node that has routed topics over the bus: the probes since its last reply. Least recently probed first. */
  readonly #unanswered = new Map<NodeId, number>();
  readonly #unresponsive = new Set<NodeId>();

  isUnresponsive(node: NodeId): boolean {
    return this.#unresponsive.has(node);
  }

  /** True if the node is still waited for, and has not replied to its latest probe. */
  isLate(node: NodeId): boolean {
    return (this.#unanswered.get(node) ?? 0) > 0 && !this.isUnresponsive(node);
  }

  /**
   * Returns the nodes to probe: a few in turn, and all that owe a reply or have withdrawn.
   *
   * @param routing the responsive nodes that say that their topics work
   * @param lagging the nodes that the barrier waits for
   */
  nextTargets(routing: ReadonlySet<NodeId>, lagging: ReadonlySet<NodeId>): readonly NodeId[] {
    for (const node of routing) if (!this.#unanswered.has(node)) this.#unanswered.set(node, 0);
    let routine = 0;
    return [...this.#unanswered.keys()].filter(
      (node) => this.isLate(node) || lagging.has(node) || !routing.has(node) || ++routine <= ROUTINE_PROBES,
    );
  }

  /**
   * Records a probe, and returns true if the node has now missed `maxMissed` earlier ones.
   *
   * @param isReachable true if its heartbeats arrive. Otherwise failure detection decides
   */
  probed(node: NodeId, isReachable: boolean, maxMissed: number): boolean {
    const probes = this.#unanswered.get(node) ?? 0;
    this.#unanswered.delete(node);
    this.#unanswered.set(node, isReachable ? probes + 1 : 0);
    if (!isReachable || probes < maxMissed || this.isUnresponsive(node)) return false;
    this.#unresponsive.add(node);
    return true;
  }

  /** Returns true if the node was unresponsive. */
  replied(node: NodeId): boolean {
    if (this.#unanswered.has(node)) this.#unanswered.set(node, 0);
    return this.#unresponsive.delete(node);
  }

  nodeDown(node: NodeId): void {
    this.#unanswered.delete(node);
    this.#unresponsive.delete(node);
  }
}
