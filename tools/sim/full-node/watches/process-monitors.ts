import { type NodeId, nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import type { Down } from "../../../../src/monitor/types.ts";
import type { Monitor } from "../../../../src/node/types.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";

type OperationOfKind<K extends PlannedOperation["kind"]> = Extract<PlannedOperation, { kind: K }>;
type MonitorTarget = { readonly pid: Pid } | { readonly node: NodeId };

interface TrackedMonitor {
  readonly monitoringApp: TestApp;
  readonly target: MonitorTarget;
  readonly createdAtMs: number;
  /** True if the target's node was known when the monitor was created. A monitor on an unknown node fires at once. */
  readonly wasTargetNodeKnown: boolean;
  state: "open" | "fired" | "cancelled";
}

/**
 * Checks that each monitor fires once, only with a cause, and only after the dead process's names and groups are
 * removed.
 */
export class ProcessMonitorChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;
  readonly #trackedMonitors: TrackedMonitor[] = [];

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  /** Checks that every monitor on a dead process or node has fired. */
  checkAtEndOfRun(): void {
    const open = new Map(this.#testApps.runningApps.map((program) => [program, 0]));
    for (const { monitoringApp, target, state } of this.#trackedMonitors) {
      if (monitoringApp.simulatedNode.state !== "running" || state !== "open") continue;
      open.set(monitoringApp, (open.get(monitoringApp) ?? 0) + 1);
      if (this.#testApps.isMonitorTargetDead(target))
        this.#runRecorder.reportViolation(
          "every monitor fires",
          `on ${formatMonitorTarget(target)}, of ${monitoringApp.simulatedNode.name}`,
        );
    }
    for (const [{ node }, count] of open) {
      const { monitors, cluster } = node.stats();
      if (monitors !== count || cluster["monitors.monitors"] !== count)
        this.#runRecorder.reportViolation(
          "monitors are counted",
          `${monitors}, and ${cluster["monitors.monitors"]} in its machine, on ${node.id}: of ${count}`,
        );
    }
  }

  startMonitor(
    program: TestApp,
    operation: OperationOfKind<"monitor" | "monitorNode" | "monitorHolder">,
  ): void {
    if (operation.kind === "monitorHolder") {
      const pid = program.node.names.whereis(operation.name)?.pid;
      if (pid === undefined) {
        this.#monitorUnregisteredName(program, operation.name);
        return;
      }
      this.#runRecorder.recordCoverage("a holder is monitored by its name");
      this.trackMonitor(program, { pid }, program.node.monitor({ name: operation.name }));
      return;
    }
    const owner = this.#testApps.appAtNodeIndex(
      operation.kind === "monitor" ? operation.owner : operation.watched,
    );
    if (owner === undefined) return;
    const pid = operation.kind === "monitor" ? owner.processes[operation.process]?.pid : undefined;
    if (operation.kind === "monitor" && pid === undefined) return;
    const target: MonitorTarget = pid === undefined ? { node: owner.node.id } : { pid };
    const monitor = program.node.monitor(pid === undefined ? { node: owner.node.id } : pid);
    this.trackMonitor(program, target, monitor, operation.forMs ?? 0);
  }

  /** @param forMs cancel the monitor after this time, or never if 0 */
  trackMonitor(monitoringApp: TestApp, target: MonitorTarget, monitor: Monitor, forMs = 0): void {
    const node = "pid" in target ? nodeOfPid(target.pid) : target.node;
    const wasTargetNodeKnown = monitoringApp.node.nodes().some(({ id }) => id === node);
    const watch: TrackedMonitor = {
      monitoringApp,
      target,
      createdAtMs: this.#runRecorder.cluster.nowMs,
      wasTargetNodeKnown,
      state: "open",
    };
    this.#trackedMonitors.push(watch);
    void monitor.down.then((down) => this.#onMonitorFired(watch, down));
    if (forMs === 0) return;
    monitoringApp.simulatedNode.clock.after(forMs, () => {
      const wasOpen = watch.state === "open";
      const isCancelled = monitor.cancel();
      if (isCancelled && !wasOpen)
        this.#runRecorder.reportViolation("a fired monitor cannot be cancelled", formatMonitorTarget(target));
      if (isCancelled) watch.state = "cancelled";
    });
  }

  /** Monitors a name that has no holder. The monitor must fire at once. */
  #monitorUnregisteredName({ node, simulatedNode }: TestApp, name: string): void {
    const monitor = node.monitor({ name });
    if (monitor.cancel())
      this.#runRecorder.reportViolation("a fired monitor cannot be cancelled", `of ${name}`);
    void monitor.down.then(({ reason }) => {
      this.#runRecorder.recordCoverage("an unregistered name is monitored");
      if (reason.kind !== "noSuchProcess")
        this.#runRecorder.reportViolation(
          "no down event without a cause",
          `${name} on ${simulatedNode.name}: ${reason.kind}`,
        );
    });
  }

  /** Checks a monitor's exit reason. It must be exact unless the process exited while the monitor was being set up. */
  #checkReportedExitReason(
    { createdAtMs, wasTargetNodeKnown, monitoringApp }: TrackedMonitor,
    pid: Pid,
    { reason }: Down,
  ): void {
    const { nowMs } = this.#runRecorder.cluster;
    const endedAtMs = this.#testApps.processExitTimeMs(pid) ?? 0;
    const { name } = monitoringApp.simulatedNode;
    const names = [name, this.#runRecorder.nodesById.get(nodeOfPid(pid))?.name ?? ""];
    const mustBeExact =
      wasTargetNodeKnown &&
      endedAtMs >= createdAtMs + MAX_MONITOR_SETUP_MS &&
      !this.#runRecorder.wasAffectedByFault(endedAtMs - MAX_FAILURE_DETECTION_MS, nowMs, names);
    this.#testApps.exitReasonChecker.checkReportedReason(name, pid, reason, mustBeExact);
  }

  #onMonitorFired(watch: TrackedMonitor, down: Down): void {
    const record = this.#runRecorder;
    const { target, monitoringApp } = watch;
    record.recordTraceEvent(
      monitoringApp.simulatedNode.name,
      `down ${formatMonitorTarget(target)}: ${down.reason.kind}`,
    );
    if (watch.state !== "open")
      record.reportViolation(
        "one down for each monitor",
        `${formatMonitorTarget(target)}, which was ${watch.state}`,
      );
    watch.state = "fired";
    const node = "pid" in target ? nodeOfPid(target.pid) : target.node;
    // A stopping node must not fire monitors for its own processes. Return early, because its tables are closed.
    if ("pid" in target && down.reason.kind === "shutdown" && node === monitoringApp.node.id) {
      record.reportViolation("a node's own stop fires none of its monitors", formatMonitorTarget(target));
      return;
    }
    if ("pid" in target) {
      const { pid } = target;
      const scopes = [
        monitoringApp.node,
        ...(monitoringApp.secondNamespace === undefined ? [] : [monitoringApp.secondNamespace]),
      ];
      const held = scopes.flatMap(({ names, groups }) => [...names.namesOf(pid), ...groups.groupsOf(pid)]);
      if (held.length > 0)
        record.reportViolation(
          "a process that is down has no names or groups",
          `${held.join()} on ${monitoringApp.simulatedNode.name}, ${formatMonitorTarget(target)}`,
        );
    }
    if (down.node !== node || down.pid !== ("pid" in target ? target.pid : undefined))
      record.reportViolation(
        "a down event names the monitored target",
        `${down.pid ?? down.node} for ${formatMonitorTarget(target)}`,
      );
    record.recordCoverage(`a monitor fires: ${down.reason.kind}`);
    if ("pid" in target) this.#checkReportedExitReason(watch, target.pid, down);
    if (this.#testApps.isMonitorTargetDead(target)) return;
    const { nowMs } = record.cluster;
    const names = [monitoringApp.simulatedNode.name, record.nodesById.get(node)?.name ?? ""];
    const isPlausible =
      down.reason.kind === "nodeDown" || (down.reason.kind === "noSuchProcess" && !watch.wasTargetNodeKnown);
    if (!isPlausible || !record.wasAffectedByFault(nowMs - MAX_FAILURE_DETECTION_MS, nowMs, names))
      record.reportViolation(
        "no down event without a cause",
        `${formatMonitorTarget(target)} runs: ${down.reason.kind}`,
      );
  }
}

/** The longest time for a new monitor to reach the target's node. */
const MAX_MONITOR_SETUP_MS = 1_500;

function formatMonitorTarget(target: MonitorTarget): string {
  return "pid" in target ? target.pid : target.node;
}
