import { fraction } from "../../../src/kernel/random.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { isSurvivableLinkFault } from "../checking/network-bounds.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import { describeFault } from "../state-machine/trace-lines.ts";
import { nodeNameForIndex, type SimulationRecorder } from "./simulation-recorder.ts";
import type { TestAppRunner } from "./test-app-runner.ts";

/** Injects the plan's faults, and records how long each one can affect the nodes. */
export class FaultInjector {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;
  readonly #faultCleanupCallbacks = new Set<() => void>();

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  injectFault(fault: PlannedFault): void {
    // Only machine-tier plans have these faults. The shell tier starts duplicate nodes with the `namesake` operation.
    if (fault.kind === "successor" || fault.kind === "busy") return;
    const record = this.#runRecorder;
    record.injectedFaultCounts.set(fault.kind, (record.injectedFaultCounts.get(fault.kind) ?? 0) + 1);
    record.recordTraceEvent(
      "node" in fault ? nodeNameForIndex(fault.node) : "world",
      describeFault(fault),
      "fault",
    );
    const { network } = record.cluster;
    switch (fault.kind) {
      case "cut": {
        const sides = fault.sides.map((side) => side.map(nodeNameForIndex));
        this.#recordTemporaryFault(
          undefined,
          fault.forMs,
          network.cut(sides, { blackHole: fault.blackHole }),
        );
        return;
      }
      case "deaf": {
        const [from, to] = [nodeNameForIndex(fault.from), nodeNameForIndex(fault.to)];
        this.#recordTemporaryFault([from, to], fault.forMs, network.deafen(from, to, fault.share));
        return;
      }
      case "clog": {
        const [from, to] = [nodeNameForIndex(fault.from), nodeNameForIndex(fault.to)];
        this.#recordTemporaryFault([from, to], fault.forMs, network.clog(from, to, fault.byMs));
        return;
      }
      case "repeat":
        this.#scheduleFaultEnd(
          fault.forMs,
          network.repeat(nodeNameForIndex(fault.from), nodeNameForIndex(fault.to)),
        );
        return;
      case "busRestart":
        this.#restartMessageBus(fault);
        return;
      case "stall":
      case "break": {
        const link = record.linksBetweenBrokers[fault.link];
        if (link === undefined) return;
        record.recordLinkFault(fault.forMs, isSurvivableLinkFault(fault, record.plan));
        this.#scheduleFaultEnd(fault.forMs, link[fault.kind]());
        return;
      }
      case "narrow":
        network.maxPayload = Math.min(network.maxPayload, fault.bytes);
        return;
      case "restart":
        if (record.cluster.at(nodeNameForIndex(fault.node)) === undefined)
          record.recordNodeStart(nodeNameForIndex(fault.node));
        else record.recordFault([nodeNameForIndex(fault.node)], 15_000);
        this.#testApps.startNode(fault.node);
        return;
      default:
        this.#injectNodeFault(fault);
    }
  }

  /** Ends all faults that are still active, so that the cluster can become quiescent. */
  endAllFaults(): void {
    const { cluster } = this.#runRecorder;
    for (const end of this.#faultCleanupCallbacks) end();
    for (const member of cluster.present) {
      cluster.resume(member);
      cluster.network.reconnect(member.name);
    }
  }

  #injectNodeFault(
    fault: Extract<
      PlannedFault,
      { kind: "disconnect" | "slowConsumer" | "pause" | "crash" | "depart" | "drift" | "step" }
    >,
  ): void {
    const { cluster } = this.#runRecorder;
    const member = cluster.at(nodeNameForIndex(fault.node));
    if (member === undefined) return;
    switch (fault.kind) {
      case "disconnect":
        this.#disconnectNode(member, fault.forMs, Math.min(fault.noticeMs, fault.forMs));
        return;
      case "slowConsumer":
        this.#disconnectNode(member, fault.forMs, 0);
        return;
      case "pause":
        this.#runRecorder.recordFault([member.name], fault.forMs);
        cluster.pause(member);
        this.#scheduleFaultEnd(fault.forMs, () => cluster.resume(member));
        return;
      case "crash":
        this.#runRecorder.recordFault([member.name], 0);
        cluster.kill(member.name);
        return;
      case "depart":
        if (member.state === "running" && !member.clock.isPaused)
          void this.#testApps.stopNode(member, fault.drains);
        else {
          this.#runRecorder.recordFault([member.name], 0);
          cluster.kill(member.name);
        }
        return;
      case "drift":
        member.clock.setRate(fault.rate);
        this.#scheduleFaultEnd(fault.forMs, () => member.clock.setRate(1));
        return;
      case "step":
        member.clock.stepWall(fault.byMs);
        return;
    }
  }

  #disconnectNode({ name }: NodeInstance, forMs: number, noticeMs: number): void {
    const { network, clock } = this.#runRecorder.cluster;
    this.#runRecorder.recordFault([name], forMs, true);
    network.disconnectUnnoticed(name);
    if (noticeMs === 0) this.#notifyNodeOfDisconnect(name);
    else clock.after(noticeMs, () => this.#notifyNodeOfDisconnect(name));
    this.#scheduleFaultEnd(forMs, () => network.reconnect(name));
  }

  #notifyNodeOfDisconnect(name: string): void {
    const { cluster } = this.#runRecorder;
    const member = cluster.at(name);
    if (member !== undefined && this.#testApps.promiseTracker.hasPendingRegistryRequest(member))
      this.#runRecorder.recordCoverage("the bus disconnects while a request is pending");
    cluster.network.noticeDrop(name);
  }

  #restartMessageBus(fault: Extract<PlannedFault, { kind: "busRestart" }>): void {
    const { cluster } = this.#runRecorder;
    this.#runRecorder.recordFault(undefined, fault.forMs + fault.spreadMs, true);
    const restartRandom = cluster.random.fork(`bus restart:${fault.atMs}`);
    for (const { name } of cluster.present) {
      cluster.network.disconnectUnnoticed(name);
      cluster.clock.after(fraction(restartRandom) * 50, () => this.#notifyNodeOfDisconnect(name));
      this.#scheduleFaultEnd(fault.forMs + fraction(restartRandom) * fault.spreadMs, () =>
        cluster.network.reconnect(name),
      );
    }
  }

  #recordTemporaryFault(names: readonly string[] | undefined, forMs: number, end: () => void): void {
    this.#runRecorder.recordFault(names, forMs);
    this.#scheduleFaultEnd(forMs, end);
  }

  #scheduleFaultEnd(forMs: number, end: () => void): void {
    this.#faultCleanupCallbacks.add(end);
    this.#runRecorder.cluster.clock.after(forMs, () => {
      this.#faultCleanupCallbacks.delete(end);
      end();
    });
  }
}
