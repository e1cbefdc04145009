import type { NodeId } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";

/** With clock drift, a timeout on the fastest clock expires after this fraction of its nominal time. */
const MIN_TIMEOUT_FRACTION_UNDER_CLOCK_DRIFT = 0.9;

interface PeerState {
  heardAtMs: number;
  hasLeft: boolean;
}

/**
 * A node is declared down only after it was unreachable for the full timeout. Monitors report `nodeDown` only for nodes
 * that are down.
 */
export class NodeDownTimeoutChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #peerStatesByNode = new Map<SimNode, Map<NodeId, PeerState>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    const { nowMs } = this.#cluster;
    if (input.kind === "frame") this.#peerStatesOf(node, input.from).heardAtMs = nowMs;
    for (const effect of effects) {
      if (effect.kind === "nodeEvent") this.#onEvent(node, effect.event);
      else if (effect.kind === "down") this.#onMonitorFired(node, effect.down.reason);
    }
  }

  #onEvent(node: SimNode, event: Extract<NodeEffect, { kind: "nodeEvent" }>["event"]): void {
    if (event.kind === "up") {
      const known = this.#peerStatesOf(node, event.node.id);
      known.heardAtMs = this.#cluster.nowMs;
      if (known.hasLeft)
        this.#cluster.failInvariant(
          "a node that has left does not come up again",
          `${event.node.id} on ${node.id}`,
        );
    }
    if (event.kind !== "down" || event.reason.kind !== "nodeDown") return;
    const { cause } = event.reason;
    const known = this.#peerStatesOf(node, event.node.id);
    if (cause === "left") known.hasLeft = true;
    const timeoutMs =
      cause === "silent"
        ? DEFAULT_TIMES.deadAfterMs
        : cause === "disconnected"
          ? DEFAULT_TIMES.disconnectGraceMs
          : 0;
    const silentMs = this.#cluster.nowMs - known.heardAtMs;
    if (silentMs < timeoutMs * MIN_TIMEOUT_FRACTION_UNDER_CLOCK_DRIFT) {
      const detail = `${event.node.id} by ${node.id}: ${cause} for ${silentMs.toFixed(1)} ms`;
      this.#cluster.failInvariant("a node is declared down only after its timeout", detail);
    }
  }

  #onMonitorFired(node: SimNode, reason: Extract<NodeEffect, { kind: "down" }>["down"]["reason"]): void {
    if (reason.kind === "nodeDown" && node.stateMachine.isUp(reason.node))
      this.#cluster.failInvariant(
        "monitors report nodeDown only for nodes that are down",
        `${reason.node} on ${node.id}`,
      );
  }

  #peerStatesOf(node: SimNode, peer: NodeId): PeerState {
    let all = this.#peerStatesByNode.get(node);
    if (all === undefined) {
      all = new Map();
      this.#peerStatesByNode.set(node, all);
    }
    let known = all.get(peer);
    if (known === undefined) {
      known = { heardAtMs: Number.NEGATIVE_INFINITY, hasLeft: false };
      all.set(peer, known);
    }
    return known;
  }
}
