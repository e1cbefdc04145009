import { MAX_AHEAD_MS, type Stamp } from "../../../src/kernel/hlc.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";

const TIMESTAMP_WALL_CLOCK_PREFIX_LENGTH = 9;

/** A node's timestamps exceed all that it sent or accepted before, even if its wall clock jumps. */
export class CausalTimestampChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #latestTimestamps = new Map<SimNode, Stamp>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimNode, input: NodeInput, _effects: readonly NodeEffect[]): void {
    if (input.kind !== "frame") return;
    const wallMs = Number.parseInt(input.stamp.slice(0, TIMESTAMP_WALL_CLOCK_PREFIX_LENGTH), 36);
    if (wallMs <= node.clock.now().wallMs + MAX_AHEAD_MS) this.#recordTimestamp(node, input.stamp);
  }

  afterSend(node: SimNode, stamp: Stamp): void {
    const latest = this.#latestTimestamps.get(node);
    if (latest !== undefined && stamp <= latest)
      this.#cluster.failInvariant("timestamps respect causality", `${stamp} after ${latest} on ${node.id}`);
    this.#recordTimestamp(node, stamp);
  }

  #recordTimestamp(node: SimNode, stamp: Stamp): void {
    const latest = this.#latestTimestamps.get(node);
    if (latest === undefined || stamp > latest) this.#latestTimestamps.set(node, stamp);
  }
}
