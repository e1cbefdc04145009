import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Down } from "../../../src/monitor/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";

interface TrackedMonitor {
  readonly target: { readonly pid: Pid } | { readonly node: NodeId };
  state: "open" | "fired" | "cancelled";
}

/** Each monitor fires exactly once, only for its own target, and never without a cause. */
export class ProcessMonitorFiringChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #monitorsByNode = new Map<SimNode, Map<number, TrackedMonitor>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterUserVisibleEvent(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "monitor")
      this.#monitorsOf(node).set(input.monitor, { target: { pid: input.pid }, state: "open" });
    else if (input.kind === "monitorNode")
      this.#monitorsOf(node).set(input.monitor, { target: { node: input.node }, state: "open" });
    else if (input.kind === "demonitor") {
      const watch = this.#monitorsOf(node).get(input.monitor);
      if (watch?.state === "open") watch.state = "cancelled";
    }
    for (const effect of effects) {
      if (effect.kind === "down") this.#onMonitorFired(node, effect.monitor, effect.down);
    }
  }

  checkAtEndOfRun(): void {
    for (const [node, watches] of this.#monitorsByNode) {
      if (!node.isAlive) continue;
      for (const [monitor, watch] of watches) {
        if (watch.state === "open" && this.#isTargetDead(watch)) {
          this.#cluster.failInvariant(
            "every monitor fires",
            `${monitor} of ${node.id}, on ${describeMonitorTarget(watch)}`,
          );
        }
      }
    }
  }

  #onMonitorFired(node: SimNode, monitor: number, down: Down): void {
    const watch = this.#monitorsOf(node).get(monitor);
    const world: SimulatedCluster = this.#cluster;
    if (watch === undefined)
      world.failInvariant("a down event belongs to a monitor", `${monitor} on ${node.id}`);
    if (watch.state !== "open")
      world.failInvariant(
        "one down for each monitor",
        `${monitor} of ${node.id}, on ${describeMonitorTarget(watch)}, was ${watch.state}`,
      );
    watch.state = "fired";
    const owner = "pid" in watch.target ? nodeOfPid(watch.target.pid) : watch.target.node;
    if (down.node !== owner)
      world.failInvariant(
        "a down event names the monitored target",
        `${down.node} for ${describeMonitorTarget(watch)}`,
      );
    if ("pid" in watch.target) this.#checkTargetHasNoNamesOrGroups(node, watch.target.pid);
    if (this.#isTargetDead(watch)) {
      world.recordCoverage(`a monitor fires: ${down.reason.kind}`);
      return;
    }
    const nodeIndex = world.nodeOf(owner)?.nodeIndex ?? -1;
    const mayBeUnreachable = world.hadFaultDuring(world.nowMs - MAX_FAULT_DETECTION_TIME_MS, world.nowMs, [
      nodeIndex,
      node.nodeIndex,
    ]);
    // A watcher that has never seen the target's node can only report `noSuchProcess`.
    const isUnknown = down.reason.kind === "noSuchProcess" && !node.stateMachine.isUp(owner);
    if (!mayBeUnreachable || (down.reason.kind !== "nodeDown" && !isUnknown)) {
      world.failInvariant(
        "no down event without a cause",
        `${describeMonitorTarget(watch)} runs; ${node.id} says ${down.reason.kind}`,
      );
    }
    world.recordCoverage("a monitor fires for an unreachable node");
  }

  #checkTargetHasNoNamesOrGroups(node: SimNode, pid: Pid): void {
    const names = node.stateMachine.names(DEFAULT_SCOPE)?.namesOf(pid) ?? [];
    const groups = node.stateMachine.groups(DEFAULT_SCOPE)?.groupsOf(pid) ?? [];
    if (names.length + groups.length > 0)
      this.#cluster.failInvariant(
        "a process that is down has no names or groups",
        `${[...names, ...groups].join()} of ${pid} on ${node.id}`,
      );
  }

  #isTargetDead({ target }: TrackedMonitor): boolean {
    const node = this.#cluster.nodeOf("pid" in target ? nodeOfPid(target.pid) : target.node);
    if (node === undefined || !node.isAlive) return true;
    return "pid" in target && !node.isRunning(target.pid);
  }

  #monitorsOf(node: SimNode): Map<number, TrackedMonitor> {
    let watches = this.#monitorsByNode.get(node);
    if (watches === undefined) {
      watches = new Map();
      this.#monitorsByNode.set(node, watches);
    }
    return watches;
  }
}

function describeMonitorTarget({ target }: TrackedMonitor): string {
  return "pid" in target ? target.pid : target.node;
}
