import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { Down } from "../../../src/monitor/types.ts";
import type { Monitor } from "../../../src/node/types.ts";
import type { Operation } from "../plan.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";

type OperationOfKind<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;
type MonitorTarget = { readonly pid: Pid } | { readonly node: NodeId };

interface TrackedMonitor {
  readonly program: SimulatedProgram;
  readonly target: MonitorTarget;
  readonly atMs: number;
  /** True if the target's node was known when the monitor was created. A monitor on an unknown node fires at once. */
  readonly isKnown: boolean;
  state: "open" | "fired" | "cancelled";
}

/**
 * Checks that each monitor fires once, only with a cause, and only after the dead process's names and groups are
 * removed.
 */
export class ProcessMonitorChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  readonly #trackedMonitors: TrackedMonitor[] = [];

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  /** Checks that every monitor on a dead process or node has fired. */
  checkAtEndOfRun(): void {
    const open = new Map(this.#simulatedApplications.allPrograms.map((program) => [program, 0]));
    for (const { program, target, state } of this.#trackedMonitors) {
      if (program.member.state !== "running" || state !== "open") continue;
      open.set(program, (open.get(program) ?? 0) + 1);
      if (this.#simulatedApplications.hasMonitorTargetEnded(target))
        this.#simulationRecord.fail(
          "every monitor fires",
          `on ${formatMonitorTarget(target)}, of ${program.member.name}`,
        );
    }
    for (const [{ node }, count] of open) {
      const { monitors, cluster } = node.stats();
      if (monitors !== count || cluster["monitors.monitors"] !== count)
        this.#simulationRecord.fail(
          "monitors are counted",
          `${monitors}, and ${cluster["monitors.monitors"]} in its machine, on ${node.id}: of ${count}`,
        );
    }
  }

  startMonitor(
    program: SimulatedProgram,
    operation: OperationOfKind<"monitor" | "monitorNode" | "monitorHolder">,
  ): void {
    if (operation.kind === "monitorHolder") {
      const pid = program.node.names.whereis(operation.name)?.pid;
      if (pid === undefined) {
        this.#monitorUnregisteredName(program, operation.name);
        return;
      }
      this.#simulationRecord.recordCoverage("a holder is monitored by its name");
      this.watch(program, { pid }, program.node.monitor({ name: operation.name }));
      return;
    }
    const owner = this.#simulatedApplications.programAt(
      operation.kind === "monitor" ? operation.owner : operation.watched,
    );
    if (owner === undefined) return;
    const pid = operation.kind === "monitor" ? owner.processes[operation.process]?.pid : undefined;
    if (operation.kind === "monitor" && pid === undefined) return;
    const target: MonitorTarget = pid === undefined ? { node: owner.node.id } : { pid };
    const monitor = program.node.monitor(pid === undefined ? { node: owner.node.id } : pid);
    this.watch(program, target, monitor, operation.forMs ?? 0);
  }

  /** @param forMs cancel the monitor after this time, or never if 0 */
  watch(program: SimulatedProgram, target: MonitorTarget, monitor: Monitor, forMs = 0): void {
    const node = "pid" in target ? nodeOfPid(target.pid) : target.node;
    const isKnown = program.node.nodes().some(({ id }) => id === node);
    const watch: TrackedMonitor = {
      program,
      target,
      atMs: this.#simulationRecord.world.nowMs,
      isKnown,
      state: "open",
    };
    this.#trackedMonitors.push(watch);
    void monitor.down.then((down) => this.#onMonitorFired(watch, down));
    if (forMs === 0) return;
    program.member.clock.after(forMs, () => {
      const wasOpen = watch.state === "open";
      const isCancelled = monitor.cancel();
      if (isCancelled && !wasOpen)
        this.#simulationRecord.fail("a fired monitor cannot be cancelled", formatMonitorTarget(target));
      if (isCancelled) watch.state = "cancelled";
    });
  }

  /** Monitors a name that has no holder. The monitor must fire at once. */
  #monitorUnregisteredName({ node, member }: SimulatedProgram, name: string): void {
    const monitor = node.monitor({ name });
    if (monitor.cancel()) this.#simulationRecord.fail("a fired monitor cannot be cancelled", `of ${name}`);
    void monitor.down.then(({ reason }) => {
      this.#simulationRecord.recordCoverage("an unregistered name is monitored");
      if (reason.kind !== "noSuchProcess")
        this.#simulationRecord.fail(
          "no down event without a cause",
          `${name} on ${member.name}: ${reason.kind}`,
        );
    });
  }

  /** Checks a monitor's exit reason. It must be exact unless the process exited while the monitor was being set up. */
  #checkReportedExitReason({ atMs, isKnown, program }: TrackedMonitor, pid: Pid, { reason }: Down): void {
    const { nowMs } = this.#simulationRecord.world;
    const endedAtMs = this.#simulatedApplications.processExitTimeMs(pid) ?? 0;
    const { name } = program.member;
    const names = [name, this.#simulationRecord.members.get(nodeOfPid(pid))?.name ?? ""];
    const mustBeExact =
      isKnown &&
      endedAtMs >= atMs + MAX_MONITOR_SETUP_TIME_MS &&
      !this.#simulationRecord.wasAffectedByFault(endedAtMs - MAX_FAULT_DETECTION_TIME_MS, nowMs, names);
    this.#simulatedApplications.exitReasons.checkReported(name, pid, reason, mustBeExact);
  }

  #onMonitorFired(watch: TrackedMonitor, down: Down): void {
    const record = this.#simulationRecord;
    const { target, program } = watch;
    record.recordObservation(program.member.name, `down ${formatMonitorTarget(target)}: ${down.reason.kind}`);
    if (watch.state !== "open")
      record.fail("one down for each monitor", `${formatMonitorTarget(target)}, which was ${watch.state}`);
    watch.state = "fired";
    const node = "pid" in target ? nodeOfPid(target.pid) : target.node;
    // A stopping node must not fire monitors for its own processes. Return early, because its tables are closed.
    if ("pid" in target && down.reason.kind === "shutdown" && node === program.node.id) {
      record.fail("a node's own stop fires none of its monitors", formatMonitorTarget(target));
      return;
    }
    if ("pid" in target) {
      const { pid } = target;
      const scopes = [program.node, ...(program.secondScope === undefined ? [] : [program.secondScope])];
      const held = scopes.flatMap(({ names, groups }) => [...names.namesOf(pid), ...groups.groupsOf(pid)]);
      if (held.length > 0)
        record.fail(
          "a process that is down has no names or groups",
          `${held.join()} on ${program.member.name}, ${formatMonitorTarget(target)}`,
        );
    }
    if (down.node !== node || down.pid !== ("pid" in target ? target.pid : undefined))
      record.fail(
        "a down event names the monitored target",
        `${down.pid ?? down.node} for ${formatMonitorTarget(target)}`,
      );
    record.recordCoverage(`a monitor fires: ${down.reason.kind}`);
    if ("pid" in target) this.#checkReportedExitReason(watch, target.pid, down);
    if (this.#simulatedApplications.hasMonitorTargetEnded(target)) return;
    const { nowMs } = record.world;
    const names = [program.member.name, record.members.get(node)?.name ?? ""];
    const isPlausible =
      down.reason.kind === "nodeDown" || (down.reason.kind === "noSuchProcess" && !watch.isKnown);
    if (!isPlausible || !record.wasAffectedByFault(nowMs - MAX_FAULT_DETECTION_TIME_MS, nowMs, names))
      record.fail(
        "no down event without a cause",
        `${formatMonitorTarget(target)} runs: ${down.reason.kind}`,
      );
  }
}

/** The longest time for a new monitor to reach the target's node. */
const MAX_MONITOR_SETUP_TIME_MS = 1_500;

function formatMonitorTarget(target: MonitorTarget): string {
  return "pid" in target ? target.pid : target.node;
}
