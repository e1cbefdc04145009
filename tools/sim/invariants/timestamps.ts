import { MAX_AHEAD_MS, type Stamp } from "../../../src/kernel/time/hybrid-logical-clock.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";

const TIMESTAMP_WALL_CLOCK_PREFIX_LENGTH = 9;

/** A node's timestamps exceed all that it sent or accepted before, even if its wall clock jumps. */
export class HybridLogicalClockChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #highestTimestampByNode = new Map<SimulatedNode, Stamp>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, input: NodeInput, _effects: readonly NodeEffect[]): void {
    if (input.kind !== "frame") return;
    const wallMs = Number.parseInt(input.stamp.slice(0, TIMESTAMP_WALL_CLOCK_PREFIX_LENGTH), 36);
    if (wallMs <= node.clock.now().wallMs + MAX_AHEAD_MS) this.#recordTimestamp(node, input.stamp);
  }

  afterMessageSent(node: SimulatedNode, stamp: Stamp): void {
    const latest = this.#highestTimestampByNode.get(node);
    if (latest !== undefined && stamp <= latest)
      this.#cluster.throwInvariantViolation(
        "timestamps respect causality",
        `${stamp} after ${latest} on ${node.id}`,
      );
    this.#recordTimestamp(node, stamp);
  }

  #recordTimestamp(node: SimulatedNode, stamp: Stamp): void {
    const latest = this.#highestTimestampByNode.get(node);
    if (latest === undefined || stamp > latest) this.#highestTimestampByNode.set(node, stamp);
  }
}
