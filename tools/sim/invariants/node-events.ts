import { DuplicateNodeError } from "../../../src/kernel/errors.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";

/** No healthy node is declared down, and a node's `down` event always follows its `up` event. */
export class NodeUpDownEventChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #reportedPeersByNode = new Map<SimNode, Set<NodeId>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterUserVisibleEvent(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "nodeEvent") this.#onEvent(node, effect.event);
      else if (effect.kind === "fatal" && !(effect.error instanceof DuplicateNodeError))
        this.#cluster.failInvariant("no node has a fatal error", `${node.id}: ${effect.error.message}`);
    }
  }

  #onEvent(node: SimNode, event: Extract<NodeEffect, { kind: "nodeEvent" }>["event"]): void {
    if (event.kind === "up") this.#reportedPeersOf(node).add(event.node.id);
    if (event.kind !== "down") return;
    const seen = this.#reportedPeersOf(node);
    const { id } = event.node;
    const world: SimulatedCluster = this.#cluster;
    if (!seen.delete(id)) world.failInvariant("a node goes down only after it was up", `${id} on ${node.id}`);
    const peer = world.nodeOf(id);
    if (peer === undefined || !peer.isAlive) {
      world.recordCoverage(
        `a dead node is declared down: ${event.reason.kind === "nodeDown" ? event.reason.cause : "?"}`,
      );
      return;
    }
    if (
      !world.hadFaultDuring(world.nowMs - MAX_FAULT_DETECTION_TIME_MS, world.nowMs, [
        peer.nodeIndex,
        node.nodeIndex,
      ])
    ) {
      world.failInvariant(
        "no healthy node is declared down",
        `${id} by ${node.id}: ${JSON.stringify(event.reason)}`,
      );
    }
    world.recordCoverage("a live node is declared down");
  }

  #reportedPeersOf(node: SimNode): Set<NodeId> {
    let seen = this.#reportedPeersByNode.get(node);
    if (seen === undefined) {
      seen = new Set();
      this.#reportedPeersByNode.set(node, seen);
    }
    return seen;
  }
}
