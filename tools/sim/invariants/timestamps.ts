import { MAX_AHEAD_MS, type Stamp } from "../../../src/kernel/hlc.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";

const WALL_DIGITS = 9;

/** A node's timestamps exceed all that it sent or accepted before, even if its wall clock jumps. */
export class TimestampsAreCausal implements Invariant {
  readonly #world: World;
  readonly #latest = new Map<SimNode, Stamp>();

  constructor(world: World) {
    this.#world = world;
  }

  afterStep(node: SimNode, input: NodeInput, _effects: readonly NodeEffect[]): void {
    if (input.kind !== "frame") return;
    const wallMs = Number.parseInt(input.stamp.slice(0, WALL_DIGITS), 36);
    if (wallMs <= node.clock.now().wallMs + MAX_AHEAD_MS) this.#recordStamp(node, input.stamp);
  }

  afterSend(node: SimNode, stamp: Stamp): void {
    const latest = this.#latest.get(node);
    if (latest !== undefined && stamp <= latest)
      this.#world.fail("timestamps respect causality", `${stamp} after ${latest} on ${node.id}`);
    this.#recordStamp(node, stamp);
  }

  #recordStamp(node: SimNode, stamp: Stamp): void {
    const latest = this.#latest.get(node);
    if (latest === undefined || stamp > latest) this.#latest.set(node, stamp);
  }
}
