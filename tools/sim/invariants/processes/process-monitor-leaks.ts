import { type NodeId, nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** From this long after the last fault, a node may need to resync once more with each watcher that was silent for long. */
const MONITOR_RESYNC_DEADLINE_MS = 10_000;

/**
 * A node keeps only monitors that have neither fired nor been cancelled, and only the remote watches that those
 * monitors need.
 */
export class ProcessMonitorLeakChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;
  /** The target of each active monitor, keyed by monitor number. */
  readonly #activeMonitors = new Map<SimulatedNode, Map<number, Pid | undefined>>();

  /** How often each node had requested a watcher's full watch list, sampled well after the last fault. */
  readonly #monitorResyncCountByNode = new Map<SimulatedNode, number>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = planLosesNoMessages(world.plan);
    world.clock.after(world.plan.restAtMs + MONITOR_RESYNC_DEADLINE_MS, () => {
      for (const node of world.runningNodes)
        this.#monitorResyncCountByNode.set(node, countMonitorResyncs(node));
    });
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "monitor") this.#activeMonitorsOf(node).set(input.monitor, input.pid);
    else if (input.kind === "monitorNode") this.#activeMonitorsOf(node).set(input.monitor, undefined);
    else if (input.kind === "demonitor") this.#activeMonitorsOf(node).delete(input.monitor);
    for (const effect of effects)
      if (effect.kind === "down") this.#activeMonitorsOf(node).delete(effect.monitor);
  }

  checkAtEndOfRun(): void {
    for (const [node, repairs] of this.#monitorResyncCountByNode) {
      if (countMonitorResyncs(node) > repairs + this.#cluster.runningNodes.length)
        this.#cluster.throwInvariantViolation(
          "watch lists stop needing repairs",
          `${countMonitorResyncs(node)} repairs on ${node.id}`,
        );
    }
    const needed = new Map<NodeId, number>();
    for (const node of this.#cluster.runningNodes) {
      const open = this.#activeMonitorsOf(node);
      this.#checkMonitorCount(node, "monitors", open.size);
      const watched = new Set<Pid>();
      for (const pid of open.values()) if (pid !== undefined && nodeOfPid(pid) !== node.id) watched.add(pid);
      for (const pid of watched) needed.set(nodeOfPid(pid), (needed.get(nodeOfPid(pid)) ?? 0) + 1);
    }
    for (const node of this.#cluster.runningNodes)
      this.#checkMonitorCount(node, "watchesHeld", needed.get(node.id) ?? 0);
  }

  #checkMonitorCount(node: SimulatedNode, counter: "monitors" | "watchesHeld", expected: number): void {
    const kept = node.metricCounters[`monitors.${counter}`] ?? 0;
    // The message that cancels a watch may be lost. The periodic check that repairs this runs after the simulation
    // ends.
    const mayBeRepairedLater = counter === "watchesHeld" && kept > expected && !this.#isNetworkLossless;
    if (kept !== expected && !mayBeRepairedLater)
      this.#cluster.throwInvariantViolation(
        "no monitor or watch leaks",
        `${kept} ${counter} on ${node.id}, not ${expected}`,
      );
  }

  #activeMonitorsOf(node: SimulatedNode): Map<number, Pid | undefined> {
    let open = this.#activeMonitors.get(node);
    if (open === undefined) {
      open = new Map();
      this.#activeMonitors.set(node, open);
    }
    return open;
  }
}

function countMonitorResyncs({ metricCounters }: SimulatedNode): number {
  return metricCounters["monitors.repairs"] ?? 0;
}
