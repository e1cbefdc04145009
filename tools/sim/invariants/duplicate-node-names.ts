import { DuplicateNodeError } from "../../../src/kernel/errors.ts";
import { nameOfNode } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { Disturbance, World } from "../machine/world.ts";
import { FAULT_EFFECT_MS, rediscoveryDeadlineMs } from "../time-bounds.ts";

/** By how much a node may misjudge how long it was away. */
const INEXACT_MS = 1_000;

/**
 * Of two nodes of one name the earlier stays, unless it was away for so long that the others had to give it up: then it gives way to
 * the one that was started in its place, if that is there.
 */
export class NodeNamesAreUnique implements Invariant {
  readonly #world: World;
  #missed: string | undefined;

  constructor(world: World) {
    this.#world = world;
  }

  steppedVisibly(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "fatal" || !(effect.error instanceof DuplicateNodeError)) continue;
      const other = this.#world.nodeOf(effect.error.other);
      if (other === undefined || nameOfNode(other.id) !== nameOfNode(node.id))
        this.#world.fail("a node closes only for one of its name", `${node.id} for ${effect.error.other}`);
      this.#closes(node, other);
    }
  }

  atQuiescence(): void {
    if (this.#missed !== undefined) this.#world.fail("who is back is soon known again", this.#missed);
    const names = new Map<string, SimNode>();
    for (const node of this.#world.present) {
      const name = nameOfNode(node.id);
      const other = names.get(name);
      if (other !== undefined) this.#world.fail("one node has a name", `${other.id} and ${node.id}`);
      names.set(name, node);
    }
  }

  #closes(node: SimNode, other: SimNode): void {
    const isEarlier = node.id < other.id;
    const away = this.#awayOf(isEarlier ? node : other);
    const awayMs = away === undefined ? 0 : away.untilMs - away.fromMs;
    const seen = `${node.id} for ${other.id}, after ${awayMs} ms`;
    if (isEarlier) {
      if (awayMs < DEFAULT_TIMES.deadAfterMs - INEXACT_MS)
        this.#world.fail("who was not away for long keeps its name", seen);
      if (away !== undefined && (other.endedAtMs ?? Number.POSITIVE_INFINITY) < away.untilMs)
        this.#world.fail("nobody gives way to one that is gone", seen);
      this.#world.mark("who was away gives way to its successor");
    } else {
      if (awayMs > DEFAULT_TIMES.deadAfterMs + INEXACT_MS)
        this.#world.fail("who was away gives way to its successor", seen);
      this.#world.mark("a successor closes for one that is back");
      this.#expectBack(other);
    }
  }

  /** Whoever had given it up for the other one greets it at once: its next heartbeat may be a second away. */
  #expectBack(node: SimNode): void {
    const { clock, plan } = this.#world;
    const begunMs = this.#world.nowMs;
    const withinMs = rediscoveryDeadlineMs(plan);
    clock.after(withinMs, () => {
      for (const other of this.#world.present) {
        if (
          other === node ||
          this.#world.wasDisturbed(begunMs - FAULT_EFFECT_MS, begunMs + withinMs, [other.place])
        )
          continue;
        if (node.isAlive && !other.machine.isUp(node.id))
          this.#missed ??= `${node.id} on ${other.id}, ${withinMs} ms after its namesake has closed`;
      }
    });
  }

  /** The last time that it was out of reach. */
  #awayOf({ place }: SimNode): Disturbance | undefined {
    return this.#world.disturbances.findLast(
      ({ kind, places }) => (kind === "disconnect" || kind === "pause") && places?.includes(place),
    );
  }
}
