import { fraction } from "../../../src/kernel/random.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { describeFault } from "../machine/trace-lines.ts";
import { isLinkFaultTooShortForNodeDown } from "../network-bounds.ts";
import type { Fault } from "../plan.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import { nodeNameAt, type SimulationRecord } from "./simulation-record.ts";

/** Injects the plan's faults, and records how long each one can affect the nodes. */
export class FaultInjector {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  readonly #faultCleanupCallbacks = new Set<() => void>();

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  injectFault(fault: Fault): void {
    // Only machine-tier plans have this fault. The shell tier starts duplicate nodes with the `namesake` operation.
    if (fault.kind === "successor") return;
    const record = this.#simulationRecord;
    record.injectedFaults.set(fault.kind, (record.injectedFaults.get(fault.kind) ?? 0) + 1);
    record.recordObservation(
      "node" in fault ? nodeNameAt(fault.node) : "world",
      describeFault(fault),
      "fault",
    );
    const { network } = record.world;
    switch (fault.kind) {
      case "cut": {
        const sides = fault.sides.map((side) => side.map(nodeNameAt));
        this.#recordFaultWithDuration(
          undefined,
          fault.forMs,
          network.cut(sides, { blackHole: fault.blackHole }),
        );
        return;
      }
      case "deaf": {
        const [from, to] = [nodeNameAt(fault.from), nodeNameAt(fault.to)];
        this.#recordFaultWithDuration([from, to], fault.forMs, network.deafen(from, to, fault.share));
        return;
      }
      case "clog": {
        const [from, to] = [nodeNameAt(fault.from), nodeNameAt(fault.to)];
        this.#recordFaultWithDuration([from, to], fault.forMs, network.clog(from, to, fault.byMs));
        return;
      }
      case "repeat":
        this.#scheduleFaultEnd(fault.forMs, network.repeat(nodeNameAt(fault.from), nodeNameAt(fault.to)));
        return;
      case "busRestart":
        this.#restartBus(fault);
        return;
      case "stall":
      case "break": {
        const link = record.links[fault.link];
        if (link === undefined) return;
        record.recordLinkFault(fault.forMs, isLinkFaultTooShortForNodeDown(fault, record.plan));
        this.#scheduleFaultEnd(fault.forMs, link[fault.kind]());
        return;
      }
      case "narrow":
        network.maxPayload = Math.min(network.maxPayload, fault.bytes);
        return;
      case "restart":
        if (record.world.at(nodeNameAt(fault.node)) === undefined)
          record.recordNodeStart(nodeNameAt(fault.node));
        else record.recordFault([nodeNameAt(fault.node)], 15_000);
        this.#simulatedApplications.start(fault.node);
        return;
      default:
        this.#injectIntoNode(fault);
    }
  }

  /** Ends all faults that are still active, so that the cluster can become quiescent. */
  endAll(): void {
    const { world } = this.#simulationRecord;
    for (const end of this.#faultCleanupCallbacks) end();
    for (const member of world.present) {
      world.resume(member);
      world.network.reconnect(member.name);
    }
  }

  #injectIntoNode(
    fault: Extract<
      Fault,
      { kind: "disconnect" | "slowConsumer" | "pause" | "crash" | "depart" | "drift" | "step" }
    >,
  ): void {
    const { world } = this.#simulationRecord;
    const member = world.at(nodeNameAt(fault.node));
    if (member === undefined) return;
    switch (fault.kind) {
      case "disconnect":
        this.#disconnectNode(member, fault.forMs, Math.min(fault.noticeMs, fault.forMs));
        return;
      case "slowConsumer":
        this.#disconnectNode(member, fault.forMs, 0);
        return;
      case "pause":
        this.#simulationRecord.recordFault([member.name], fault.forMs);
        world.pause(member);
        this.#scheduleFaultEnd(fault.forMs, () => world.resume(member));
        return;
      case "crash":
        this.#simulationRecord.recordFault([member.name], 0);
        world.kill(member.name);
        return;
      case "depart":
        if (member.state === "running" && !member.clock.isPaused)
          void this.#simulatedApplications.stop(member, fault.drains);
        else {
          this.#simulationRecord.recordFault([member.name], 0);
          world.kill(member.name);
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
    const { network, clock } = this.#simulationRecord.world;
    this.#simulationRecord.recordFault([name], forMs, true);
    network.disconnectUnnoticed(name);
    if (noticeMs === 0) this.#noticeDisconnect(name);
    else clock.after(noticeMs, () => this.#noticeDisconnect(name));
    this.#scheduleFaultEnd(forMs, () => network.reconnect(name));
  }

  #noticeDisconnect(name: string): void {
    const { world } = this.#simulationRecord;
    const member = world.at(name);
    if (
      member !== undefined &&
      this.#simulatedApplications.promiseTracker.hasUnsettledRegistryRequest(member)
    )
      this.#simulationRecord.recordCoverage("the bus disconnects while a request is pending");
    world.network.noticeDrop(name);
  }

  #restartBus(fault: Extract<Fault, { kind: "busRestart" }>): void {
    const { world } = this.#simulationRecord;
    this.#simulationRecord.recordFault(undefined, fault.forMs + fault.spreadMs, true);
    const restartRandom = world.random.fork(`bus restart:${fault.atMs}`);
    for (const { name } of world.present) {
      world.network.disconnectUnnoticed(name);
      world.clock.after(fraction(restartRandom) * 50, () => this.#noticeDisconnect(name));
      this.#scheduleFaultEnd(fault.forMs + fraction(restartRandom) * fault.spreadMs, () =>
        world.network.reconnect(name),
      );
    }
  }

  #recordFaultWithDuration(names: readonly string[] | undefined, forMs: number, end: () => void): void {
    this.#simulationRecord.recordFault(names, forMs);
    this.#scheduleFaultEnd(forMs, end);
  }

  #scheduleFaultEnd(forMs: number, end: () => void): void {
    this.#faultCleanupCallbacks.add(end);
    this.#simulationRecord.world.clock.after(forMs, () => {
      this.#faultCleanupCallbacks.delete(end);
      end();
    });
  }
}
