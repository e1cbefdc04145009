import type { NodeId } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import { DEFAULT_TIMES } from "../../../../src/monitor/settings.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** With clock drift, a timeout on the fastest clock expires after this fraction of its nominal time. */
const MIN_ELAPSED_FRACTION_OF_TIMEOUT = 0.9;

interface PeerState {
  lastMessageAtMs: number;
  hasLeftCluster: boolean;
}

/**
 * A node is declared down only after it was unreachable for the full timeout. Monitors report `nodeDown` only for nodes
 * that are down.
 */
export class NodeDownTimeoutChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #peerStatesByNode = new Map<SimulatedNode, Map<NodeId, PeerState>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    const { nowMs } = this.#cluster;
    if (input.kind === "frame") this.#peerStatesOf(node, input.from).lastMessageAtMs = nowMs;
    for (const effect of effects) {
      if (effect.kind === "nodeEvent") this.#onMembershipEvent(node, effect.event);
      else if (effect.kind === "down") this.#onMonitorFired(node, effect.down.reason);
    }
  }

  #onMembershipEvent(node: SimulatedNode, event: Extract<NodeEffect, { kind: "nodeEvent" }>["event"]): void {
    if (event.kind === "up") {
      const known = this.#peerStatesOf(node, event.node.id);
      known.lastMessageAtMs = this.#cluster.nowMs;
      if (known.hasLeftCluster)
        this.#cluster.throwInvariantViolation(
          "a node that has left does not come up again",
          `${event.node.id} on ${node.id}`,
        );
    }
    if (event.kind !== "down" || event.reason.kind !== "nodeDown") return;
    const { cause } = event.reason;
    const known = this.#peerStatesOf(node, event.node.id);
    if (cause === "left") known.hasLeftCluster = true;
    const timeoutMs =
      cause === "silent"
        ? DEFAULT_TIMES.deadAfterMs
        : cause === "disconnected"
          ? DEFAULT_TIMES.disconnectGraceMs
          : 0;
    const silentMs = this.#cluster.nowMs - known.lastMessageAtMs;
    if (silentMs < timeoutMs * MIN_ELAPSED_FRACTION_OF_TIMEOUT) {
      const detail = `${event.node.id} by ${node.id}: ${cause} for ${silentMs.toFixed(1)} ms`;
      this.#cluster.throwInvariantViolation("a node is declared down only after its timeout", detail);
    }
  }

  #onMonitorFired(
    node: SimulatedNode,
    reason: Extract<NodeEffect, { kind: "down" }>["down"]["reason"],
  ): void {
    if (reason.kind === "nodeDown" && node.stateMachine.isUp(reason.node))
      this.#cluster.throwInvariantViolation(
        "monitors report nodeDown only for nodes that are down",
        `${reason.node} on ${node.id}`,
      );
  }

  #peerStatesOf(node: SimulatedNode, peer: NodeId): PeerState {
    let all = this.#peerStatesByNode.get(node);
    if (all === undefined) {
      all = new Map();
      this.#peerStatesByNode.set(node, all);
    }
    let known = all.get(peer);
    if (known === undefined) {
      known = { lastMessageAtMs: Number.NEGATIVE_INFINITY, hasLeftCluster: false };
      all.set(peer, known);
    }
    return known;
  }
}
