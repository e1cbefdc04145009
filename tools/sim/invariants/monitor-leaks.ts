import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";
import { isLosslessPlan } from "../plan-predicates.ts";

/** From this long after the last fault, a node may need to resync once more with each watcher that was silent for long. */
const REPAIR_DEADLINE_MS = 10_000;

/**
 * A node keeps only monitors that have neither fired nor been cancelled, and only the remote watches that those
 * monitors need.
 */
export class MonitorsDoNotLeak implements Invariant {
  readonly #world: World;
  readonly #isLossless: boolean;
  /** The target of each active monitor, keyed by monitor number. */
  readonly #open = new Map<SimNode, Map<number, Pid | undefined>>();

  /** How often each node had requested a watcher's full watch list, sampled well after the last fault. */
  readonly #repairs = new Map<SimNode, number>();

  constructor(world: World) {
    this.#world = world;
    this.#isLossless = isLosslessPlan(world.plan);
    world.clock.after(world.plan.restAtMs + REPAIR_DEADLINE_MS, () => {
      for (const node of world.present) this.#repairs.set(node, repairsOf(node));
    });
  }

  afterVisibleStep(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "monitor") this.#stateOf(node).set(input.monitor, input.pid);
    else if (input.kind === "monitorNode") this.#stateOf(node).set(input.monitor, undefined);
    else if (input.kind === "demonitor") this.#stateOf(node).delete(input.monitor);
    for (const effect of effects) if (effect.kind === "down") this.#stateOf(node).delete(effect.monitor);
  }

  atQuiescence(): void {
    for (const [node, repairs] of this.#repairs) {
      if (repairsOf(node) > repairs + this.#world.present.length)
        this.#world.fail("watch lists stop needing repairs", `${repairsOf(node)} repairs on ${node.id}`);
    }
    const needed = new Map<NodeId, number>();
    for (const node of this.#world.present) {
      const open = this.#stateOf(node);
      this.#compare(node, "monitors", open.size);
      const watched = new Set<Pid>();
      for (const pid of open.values()) if (pid !== undefined && nodeOfPid(pid) !== node.id) watched.add(pid);
      for (const pid of watched) needed.set(nodeOfPid(pid), (needed.get(nodeOfPid(pid)) ?? 0) + 1);
    }
    for (const node of this.#world.present) this.#compare(node, "watchesHeld", needed.get(node.id) ?? 0);
  }

  #compare(node: SimNode, counter: "monitors" | "watchesHeld", expected: number): void {
    const kept = node.counters[`monitors.${counter}`] ?? 0;
    // The message that cancels a watch may be lost. The periodic check that repairs this runs after the simulation
    // ends.
    const mayBeRepairedLater = counter === "watchesHeld" && kept > expected && !this.#isLossless;
    if (kept !== expected && !mayBeRepairedLater)
      this.#world.fail("no monitor or watch leaks", `${kept} ${counter} on ${node.id}, not ${expected}`);
  }

  #stateOf(node: SimNode): Map<number, Pid | undefined> {
    let open = this.#open.get(node);
    if (open === undefined) {
      open = new Map();
      this.#open.set(node, open);
    }
    return open;
  }
}

function repairsOf({ counters }: SimNode): number {
  return counters["monitors.repairs"] ?? 0;
}
