import { DuplicateNodeError } from "../../../../src/kernel/errors/errors.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** No healthy node is declared down, and a node's `down` event always follows its `up` event. */
export class NodeUpDownEventChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #upPeersByNode = new Map<SimulatedNode, Set<NodeId>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "nodeEvent") this.#onMembershipEvent(node, effect.event);
      else if (effect.kind === "fatal" && !(effect.error instanceof DuplicateNodeError))
        this.#cluster.throwInvariantViolation(
          "no node has a fatal error",
          `${node.id}: ${effect.error.message}`,
        );
    }
  }

  #onMembershipEvent(node: SimulatedNode, event: Extract<NodeEffect, { kind: "nodeEvent" }>["event"]): void {
    if (event.kind === "up") this.#peersReportedUpBy(node).add(event.node.id);
    if (event.kind !== "down") return;
    const seen = this.#peersReportedUpBy(node);
    const { id } = event.node;
    const world: SimulatedCluster = this.#cluster;
    if (!seen.delete(id))
      world.throwInvariantViolation("a node goes down only after it was up", `${id} on ${node.id}`);
    const peer = world.nodeById(id);
    if (peer === undefined || !peer.isAlive) {
      world.recordCoverage(
        `a dead node is declared down: ${event.reason.kind === "nodeDown" ? event.reason.cause : "?"}`,
      );
      return;
    }
    if (
      !world.hadFaultInTimeRange(world.nowMs - MAX_FAILURE_DETECTION_MS, world.nowMs, [
        peer.nodeIndex,
        node.nodeIndex,
      ])
    ) {
      world.throwInvariantViolation(
        "no healthy node is declared down",
        `${id} by ${node.id}: ${JSON.stringify(event.reason)}`,
      );
    }
    world.recordCoverage("a live node is declared down");
  }

  #peersReportedUpBy(node: SimulatedNode): Set<NodeId> {
    let seen = this.#upPeersByNode.get(node);
    if (seen === undefined) {
      seen = new Set();
      this.#upPeersByNode.set(node, seen);
    }
    return seen;
  }
}
