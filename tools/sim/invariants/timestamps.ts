import { MAX_AHEAD_MS, type Stamp } from "../../../src/kernel/time/hybrid-logical-clock.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";

const TIMESTAMP_WALL_CLOCK_PREFIX_LENGTH = 9;

function isFarAhead(stamp: Stamp, node: SimulatedNode): boolean {
  const wallMs = Number.parseInt(stamp.slice(0, TIMESTAMP_WALL_CLOCK_PREFIX_LENGTH), 36);
  return wallMs > node.clock.now().wallMs + MAX_AHEAD_MS;
}

/** A node's timestamps exceed all that it sent or accepted before, even if its wall clock jumps. They may go back only from far ahead of the wall clock, to a received one that is not. */
export class HybridLogicalClockChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #highestTimestampByNode = new Map<SimulatedNode, Stamp>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, input: NodeInput, _effects: readonly NodeEffect[]): void {
    if (input.kind !== "frame") return;
    if (isFarAhead(input.stamp, node)) return;
    const latest = this.#highestTimestampByNode.get(node);
    if (latest !== undefined && isFarAhead(latest, node)) this.#highestTimestampByNode.delete(node);
    this.#recordTimestamp(node, input.stamp);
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
