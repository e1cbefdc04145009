import { DuplicateNodeError } from "../../../src/kernel/errors.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";

/** No healthy node is declared down, and a node's `down` event always follows its `up` event. */
export class NodeEventsAreValid implements Invariant {
  readonly #world: World;
  readonly #seen = new Map<SimNode, Set<NodeId>>();

  constructor(world: World) {
    this.#world = world;
  }

  afterVisibleStep(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "nodeEvent") this.#onEvent(node, effect.event);
      else if (effect.kind === "fatal" && !(effect.error instanceof DuplicateNodeError))
        this.#world.fail("no node has a fatal error", `${node.id}: ${effect.error.message}`);
    }
  }

  #onEvent(node: SimNode, event: Extract<NodeEffect, { kind: "nodeEvent" }>["event"]): void {
    if (event.kind === "up") this.#stateOf(node).add(event.node.id);
    if (event.kind !== "down") return;
    const seen = this.#stateOf(node);
    const { id } = event.node;
    const world: World = this.#world;
    if (!seen.delete(id)) world.fail("a node goes down only after it was up", `${id} on ${node.id}`);
    const peer = world.nodeOf(id);
    if (peer === undefined || !peer.isAlive) {
      world.cover(
        `a dead node is declared down: ${event.reason.kind === "nodeDown" ? event.reason.cause : "?"}`,
      );
      return;
    }
    if (!world.wasDisturbed(world.nowMs - FAULT_EFFECT_MS, world.nowMs, [peer.nodeIndex, node.nodeIndex])) {
      world.fail("no healthy node is declared down", `${id} by ${node.id}: ${JSON.stringify(event.reason)}`);
    }
    world.cover("a live node is declared down");
  }

  #stateOf(node: SimNode): Set<NodeId> {
    let seen = this.#seen.get(node);
    if (seen === undefined) {
      seen = new Set();
      this.#seen.set(node, seen);
    }
    return seen;
  }
}
