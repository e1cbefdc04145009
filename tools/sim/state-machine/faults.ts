import { nameOfNode } from "../../../src/kernel/ids.ts";
import { fraction } from "../../../src/kernel/random.ts";
import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import type { SimulatedCluster } from "./cluster.ts";
import type { SimulatedNode } from "./node.ts";

/** Injects faults into the simulation, and records how long each one lasts. */
export class FaultInjector {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  inject(fault: PlannedFault): void {
    this.#cluster.injectionCountByFaultKind.set(
      fault.kind,
      (this.#cluster.injectionCountByFaultKind.get(fault.kind) ?? 0) + 1,
    );
    const { network } = this.#cluster;
    switch (fault.kind) {
      case "cut":
        this.#applyTemporaryFault(fault, undefined, fault.forMs, (by) =>
          network.partitionNodes(fault.sides, by, fault.blackHole),
        );
        return;
      case "deaf":
        this.#applyTemporaryFault(fault, [fault.from, fault.to], fault.forMs, (by) =>
          network.adjustPacketLoss(fault.from, fault.to, by, fault.share),
        );
        return;
      case "clog":
        this.#applyTemporaryFault(fault, [fault.from, fault.to], fault.forMs, (by) =>
          network.addLinkLatency(fault.from, fault.to, by * fault.byMs),
        );
        return;
      case "busRestart":
        this.#restartMessageBus(fault);
        return;
      case "successor":
        this.#startReplacementNode(fault);
        return;
      case "repeat":
      case "narrow":
      case "stall":
      case "break":
        return;
      default:
        this.#injectNodeFault(fault);
    }
  }

  #injectNodeFault(
    fault: Exclude<
      PlannedFault,
      { kind: "cut" | "deaf" | "clog" | "busRestart" | "successor" | "repeat" | "narrow" | "stall" | "break" }
    >,
  ): void {
    const node = this.#cluster.nodeAtIndex(fault.node);
    if (fault.kind === "restart") {
      this.#recordFaultPeriod(fault.kind, [fault.node], node === undefined ? 0 : 15_000);
      this.#cluster.startNode(fault.node);
      this.#cluster.triggeredFaultKinds.add("restart");
      return;
    }
    if (node === undefined) return;
    if ((fault.kind === "crash" || fault.kind === "depart") && node.hasRegistrationsOrRequests)
      this.#cluster.triggeredFaultKinds.add(fault.kind);
    switch (fault.kind) {
      case "disconnect":
      case "slowConsumer": {
        this.#recordFaultPeriod(fault.kind, [fault.node], fault.forMs);
        node.dropConnection(fault.kind);
        const noticeMs = fault.kind === "disconnect" ? Math.min(fault.noticeMs, fault.forMs) : 0;
        this.#cluster.clock.after(noticeMs, () => node.detectDisconnect());
        this.#cluster.clock.after(fault.forMs, () => node.reconnect());
        return;
      }
      case "pause":
        this.#recordFaultPeriod(fault.kind, [fault.node], fault.forMs);
        node.pause();
        this.#cluster.clock.after(fault.forMs, () => node.resume());
        return;
      case "busy":
        this.#recordFaultPeriod(fault.kind, [fault.node], fault.forMs + fault.jobMs);
        this.#cluster.clock.after(fault.forMs, node.keepBusy(fault));
        return;
      case "crash":
        this.#recordFaultPeriod(fault.kind, [fault.node], 0);
        node.kill();
        return;
      case "depart":
        node.betweenJobs(() => this.#stopNodeGracefully(node));
        return;
      case "drift":
        node.clock.setRate(fault.rate);
        node.rescheduleTickTimer();
        this.#cluster.clock.after(fault.forMs, () => {
          node.clock.setRate(1);
          node.rescheduleTickTimer();
        });
        return;
      case "step":
        node.clock.stepWall(fault.byMs);
        // The jump changes the timestamps of the node's later messages.
        if (node.isReady && fault.byMs !== 0) this.#cluster.triggeredFaultKinds.add("step");
        return;
    }
  }

  /**
   * Starts a node under another node's name, but only if that node is disconnected or has been paused for the full
   * failure timeout.
   */
  #startReplacementNode({ kind, node, of }: Extract<PlannedFault, { kind: "successor" }>): void {
    const world: SimulatedCluster = this.#cluster;
    const former = world.nodeAtIndex(of);
    if (former === undefined) return;
    const silentFromMs = world.nowMs - DEFAULT_TIMES.deadAfterMs;
    const isSilent = world.faultPeriods.some(
      ({ fromMs, kind: by, affectedNodeIndexes }) =>
        by === "pause" && fromMs <= silentFromMs && affectedNodeIndexes?.includes(of),
    );
    if (former.isConnected && !(former.isPaused && isSilent)) return;
    this.#recordFaultPeriod(kind, [node, of], 0);
    world.startNode(node, nameOfNode(former.id));
    world.triggeredFaultKinds.add(kind);
  }

  /** Shuts a node down gracefully. Like `stop()`, it first hands over its arbiter role, with the same time limit. */
  #stopNodeGracefully(node: SimulatedNode): void {
    if (!node.isReady || node.isPaused) {
      this.#recordFaultPeriod("crash", [node.nodeIndex], 0);
      node.kill();
      return;
    }
    node.isShuttingDown = true;
    const retiring = node.submitRequest((request) => ({ kind: "retire", request }));
    const begunMs = this.#cluster.nowMs;
    const poll = (): void => {
      if (!node.isAlive) return;
      if (retiring.response === undefined && this.#cluster.nowMs - begunMs < 1_000) {
        this.#cluster.clock.after(10, () => node.betweenJobs(poll));
        return;
      }
      if (retiring.response === undefined) this.#recordFaultPeriod("depart", [node.nodeIndex], 0);
      node.leaveCluster();
    };
    poll();
  }

  #restartMessageBus(fault: Extract<PlannedFault, { kind: "busRestart" }>): void {
    this.#recordFaultPeriod(fault.kind, undefined, fault.forMs + fault.spreadMs);
    const jitter = this.#cluster.random.fork(`bus restart:${fault.atMs}`);
    for (const node of this.#cluster.runningNodes) {
      node.dropConnection(fault.kind);
      this.#cluster.clock.after(fraction(jitter) * 50, () => node.detectDisconnect());
      this.#cluster.clock.after(fault.forMs + fraction(jitter) * fault.spreadMs, () => node.reconnect());
    }
  }

  #applyTemporaryFault(
    fault: PlannedFault,
    nodeIndexes: readonly number[] | undefined,
    forMs: number,
    set: (by: 1 | -1) => void,
  ): void {
    this.#recordFaultPeriod(fault.kind, nodeIndexes, forMs);
    set(1);
    this.#cluster.clock.after(forMs, () => {
      set(-1);
      this.#cluster.traceEvent(-1, "fault", `${fault.kind} is over`);
    });
  }

  #recordFaultPeriod(
    kind: PlannedFault["kind"],
    affectedNodeIndexes: readonly number[] | undefined,
    forMs: number,
  ): void {
    this.#cluster.faultPeriods.push({
      kind,
      affectedNodeIndexes,
      fromMs: this.#cluster.nowMs,
      untilMs: this.#cluster.nowMs + forMs,
    });
  }

  /** Ends the faults that are still active. Generated plans end them in time, but handwritten plans may not. */
  endAllFaults(): void {
    for (const node of this.#cluster.runningNodes) {
      if (node.isPaused) node.resume();
      node.reconnect();
    }
  }
}
