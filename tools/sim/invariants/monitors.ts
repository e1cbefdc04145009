import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Down } from "../../../src/monitor/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";

interface Watch {
  readonly target: { readonly pid: Pid } | { readonly node: NodeId };
  state: "open" | "fired" | "cancelled";
}

/** Each monitor fires exactly once, only for its own target, and never without a cause. */
export class MonitorsFire implements Invariant {
  readonly #world: World;
  readonly #watches = new Map<SimNode, Map<number, Watch>>();

  constructor(world: World) {
    this.#world = world;
  }

  afterVisibleStep(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "monitor")
      this.#stateOf(node).set(input.monitor, { target: { pid: input.pid }, state: "open" });
    else if (input.kind === "monitorNode")
      this.#stateOf(node).set(input.monitor, { target: { node: input.node }, state: "open" });
    else if (input.kind === "demonitor") {
      const watch = this.#stateOf(node).get(input.monitor);
      if (watch?.state === "open") watch.state = "cancelled";
    }
    for (const effect of effects) {
      if (effect.kind === "down") this.#onDown(node, effect.monitor, effect.down);
    }
  }

  atQuiescence(): void {
    for (const [node, watches] of this.#watches) {
      if (!node.isAlive) continue;
      for (const [monitor, watch] of watches) {
        if (watch.state === "open" && this.#isTargetDead(watch)) {
          this.#world.fail("every monitor fires", `${monitor} of ${node.id}, on ${nameOf(watch)}`);
        }
      }
    }
  }

  #onDown(node: SimNode, monitor: number, down: Down): void {
    const watch = this.#stateOf(node).get(monitor);
    const world: World = this.#world;
    if (watch === undefined) world.fail("a down event belongs to a monitor", `${monitor} on ${node.id}`);
    if (watch.state !== "open")
      world.fail(
        "one down for each monitor",
        `${monitor} of ${node.id}, on ${nameOf(watch)}, was ${watch.state}`,
      );
    watch.state = "fired";
    const owner = "pid" in watch.target ? nodeOfPid(watch.target.pid) : watch.target.node;
    if (down.node !== owner)
      world.fail("a down event names the monitored target", `${down.node} for ${nameOf(watch)}`);
    if ("pid" in watch.target) this.#checkTargetHoldsNothing(node, watch.target.pid);
    if (this.#isTargetDead(watch)) {
      world.cover(`a monitor fires: ${down.reason.kind}`);
      return;
    }
    const nodeIndex = world.nodeOf(owner)?.nodeIndex ?? -1;
    const mayBeUnreachable = world.wasDisturbed(world.nowMs - FAULT_EFFECT_MS, world.nowMs, [
      nodeIndex,
      node.nodeIndex,
    ]);
    // A watcher that has never seen the target's node can only report `noSuchProcess`.
    const isUnknown = down.reason.kind === "noSuchProcess" && !node.machine.isUp(owner);
    if (!mayBeUnreachable || (down.reason.kind !== "nodeDown" && !isUnknown)) {
      world.fail(
        "no down event without a cause",
        `${nameOf(watch)} runs; ${node.id} says ${down.reason.kind}`,
      );
    }
    world.cover("a monitor fires for an unreachable node");
  }

  #checkTargetHoldsNothing(node: SimNode, pid: Pid): void {
    const names = node.machine.names(DEFAULT_SCOPE)?.namesOf(pid) ?? [];
    const groups = node.machine.groups(DEFAULT_SCOPE)?.groupsOf(pid) ?? [];
    if (names.length + groups.length > 0)
      this.#world.fail(
        "a process that is down has no names or groups",
        `${[...names, ...groups].join()} of ${pid} on ${node.id}`,
      );
  }

  #isTargetDead({ target }: Watch): boolean {
    const node = this.#world.nodeOf("pid" in target ? nodeOfPid(target.pid) : target.node);
    if (node === undefined || !node.isAlive) return true;
    return "pid" in target && !node.isRunning(target.pid);
  }

  #stateOf(node: SimNode): Map<number, Watch> {
    let watches = this.#watches.get(node);
    if (watches === undefined) {
      watches = new Map();
      this.#watches.set(node, watches);
    }
    return watches;
  }
}

function nameOf({ target }: Watch): string {
  return "pid" in target ? target.pid : target.node;
}
