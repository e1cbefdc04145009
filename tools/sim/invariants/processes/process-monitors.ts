import { type NodeId, nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { Down } from "../../../../src/monitor/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

interface TrackedMonitor {
  readonly monitoredProcessOrNode: { readonly pid: Pid } | { readonly node: NodeId };
  state: "open" | "fired" | "cancelled";
}

/** Each monitor fires exactly once, only for its own target, and never without a cause. */
export class ProcessMonitorChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #monitorsByNode = new Map<SimulatedNode, Map<number, TrackedMonitor>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "monitor")
      this.#monitorsOf(node).set(input.monitor, {
        monitoredProcessOrNode: { pid: input.pid },
        state: "open",
      });
    else if (input.kind === "monitorNode")
      this.#monitorsOf(node).set(input.monitor, {
        monitoredProcessOrNode: { node: input.node },
        state: "open",
      });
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
        if (watch.state === "open" && this.#isMonitorTargetDead(watch)) {
          this.#cluster.throwInvariantViolation(
            "every monitor fires",
            `${monitor} of ${node.id}, on ${describeMonitorTarget(watch)}`,
          );
        }
      }
    }
  }

  #onMonitorFired(node: SimulatedNode, monitor: number, down: Down): void {
    const watch = this.#monitorsOf(node).get(monitor);
    const world: SimulatedCluster = this.#cluster;
    if (watch === undefined)
      world.throwInvariantViolation("a down event belongs to a monitor", `${monitor} on ${node.id}`);
    if (watch.state !== "open")
      world.throwInvariantViolation(
        "one down for each monitor",
        `${monitor} of ${node.id}, on ${describeMonitorTarget(watch)}, was ${watch.state}`,
      );
    watch.state = "fired";
    const owner =
      "pid" in watch.monitoredProcessOrNode
        ? nodeOfPid(watch.monitoredProcessOrNode.pid)
        : watch.monitoredProcessOrNode.node;
    if (down.node !== owner)
      world.throwInvariantViolation(
        "a down event names the monitored target",
        `${down.node} for ${describeMonitorTarget(watch)}`,
      );
    if ("pid" in watch.monitoredProcessOrNode)
      this.#checkDeadProcessCleanedUp(node, watch.monitoredProcessOrNode.pid);
    if (this.#isMonitorTargetDead(watch)) {
      world.recordCoverage(`a monitor fires: ${down.reason.kind}`);
      return;
    }
    const nodeIndex = world.nodeById(owner)?.nodeIndex ?? -1;
    const mayBeUnreachable = world.hadFaultInTimeRange(world.nowMs - MAX_FAILURE_DETECTION_MS, world.nowMs, [
      nodeIndex,
      node.nodeIndex,
    ]);
    // A watcher that has never seen the target's node can only report `noSuchProcess`.
    const isUnknown = down.reason.kind === "noSuchProcess" && !node.stateMachine.isUp(owner);
    if (!mayBeUnreachable || (down.reason.kind !== "nodeDown" && !isUnknown)) {
      world.throwInvariantViolation(
        "no down event without a cause",
        `${describeMonitorTarget(watch)} runs; ${node.id} says ${down.reason.kind}`,
      );
    }
    world.recordCoverage("a monitor fires for an unreachable node");
  }

  #checkDeadProcessCleanedUp(node: SimulatedNode, pid: Pid): void {
    const names = node.stateMachine.names(DEFAULT_SCOPE)?.namesOf(pid) ?? [];
    const groups = node.stateMachine.groups(DEFAULT_SCOPE)?.groupsOf(pid) ?? [];
    if (names.length + groups.length > 0)
      this.#cluster.throwInvariantViolation(
        "a process that is down has no names or groups",
        `${[...names, ...groups].join()} of ${pid} on ${node.id}`,
      );
  }

  #isMonitorTargetDead({ monitoredProcessOrNode }: TrackedMonitor): boolean {
    const node = this.#cluster.nodeById(
      "pid" in monitoredProcessOrNode ? nodeOfPid(monitoredProcessOrNode.pid) : monitoredProcessOrNode.node,
    );
    if (node === undefined || !node.isAlive) return true;
    return "pid" in monitoredProcessOrNode && !node.isProcessRunning(monitoredProcessOrNode.pid);
  }

  #monitorsOf(node: SimulatedNode): Map<number, TrackedMonitor> {
    let watches = this.#monitorsByNode.get(node);
    if (watches === undefined) {
      watches = new Map();
      this.#monitorsByNode.set(node, watches);
    }
    return watches;
  }
}

function describeMonitorTarget({ monitoredProcessOrNode }: TrackedMonitor): string {
  return "pid" in monitoredProcessOrNode ? monitoredProcessOrNode.pid : monitoredProcessOrNode.node;
}
