import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { INVARIANT_NODE_DRAIN_MEETS_DEADLINE } from "./invariants.ts";
import type { PlannedClusterFault } from "./plan.ts";
import type { DurableObjectSimulation } from "./simulation.ts";
import { isStoreNetworkFault } from "./unreliable-store.ts";

/** Time until all nodes know that a node hosts objects, even over a slow link. */
const MAX_NEW_NODE_DISCOVERY_MS = 2_000;
const DEFAULT_DRAIN_DEADLINE_MS = 30_000;
/** Time for a node to stop after its drain deadline: it hands over its role in granting names, and notifies its peers. */
const STOP_AFTER_DRAIN_TIMEOUT_MS = 2_500;

/** Injects a plan's faults into the object simulation, and ends them on schedule. */
export class ClusterFaultInjector {
  readonly injectedFaults = new Map<string, number>();
  readonly #simulation: DurableObjectSimulation;
  readonly #activeFaults = new Set<() => void>();
  #isFaultInjectionStopped = false;

  constructor(world: DurableObjectSimulation) {
    this.#simulation = world;
  }

  /** Ends all faults that are still active. */
  endAllFaults(): void {
    this.#isFaultInjectionStopped = true;
    for (const end of this.#activeFaults) end();
    this.#activeFaults.clear();
  }

  async inject(fault: PlannedClusterFault): Promise<void> {
    this.injectedFaults.set(fault.kind, (this.injectedFaults.get(fault.kind) ?? 0) + 1);
    const { leaseServers, cluster, singletonChecker: singletons, store } = this.#simulation;
    const { network } = cluster;
    this.#simulation.recordEvent("simulation", `${fault.kind} ${JSON.stringify(fault)}`, "fault");
    const starter =
      "ofSingleton" in fault && fault.ofSingleton === true ? singletons?.latestSingletonHost : undefined;
    const name = starter?.name ?? ("node" in fault ? `n${fault.node}` : "");
    const member = cluster.at(name);
    const endLater = (end: () => void): void => this.#scheduleFaultEnd(fault.forMs, end);
    switch (fault.kind) {
      case "crash":
        cluster.kill(name);
        return endLater(() => void this.#simulation.restartNodeIfDown(fault.node));
      case "drain":
      case "deploy": {
        if (member?.state !== "running" || !this.#canStopWithoutLosingState(member)) return;
        const endFault = this.#simulation.markFaultActive();
        await this.#drainNode(member, fault.kind === "drain" ? fault.deadlineMs : undefined);
        endFault();
        if (fault.kind === "deploy") this.#simulation.bumpNodeAppVersion(fault.node);
        if (this.#isFaultInjectionStopped) await this.#simulation.restartNodeIfDown(fault.node);
        else endLater(() => void this.#simulation.restartNodeIfDown(fault.node));
        return;
      }
      case "hang":
        return endLater(this.#simulation.hangInjector.makeCallbackHang(fault.callback));
      case "pause":
        if (member === undefined || member.clock.isPaused) return;
        if (fault.isJob === true)
          return endLater(member.clock.keepBusy({ jobMs: fault.forMs, position: "afterEndOfTurn" }));
        cluster.pause(member);
        return endLater(() => cluster.resume(member));
      case "disconnect":
        if (member === undefined) return;
        network.disconnect(name);
        return endLater(() => network.reconnect(name));
      case "clog":
        return endLater(network.clog(name, `n${fault.to}`, fault.byMs));
      case "deaf":
        return endLater(network.deafen(name, `n${fault.to}`, fault.share));
      case "cut": {
        const id = member?.node?.id;
        if (fault.leases && id !== undefined) {
          for (const server of leaseServers.servers) leaseServers.cut(server, id);
          endLater(() => leaseServers.heal());
        }
        return endLater(network.cut([[name]], { apart: true }));
      }
      case "clock": {
        if (member === undefined) return;
        member.clock.setRate(fault.rate);
        member.clock.stepWall(fault.stepMs);
        return endLater(() => {
          member.clock.setRate(1);
          member.clock.stepWall(cluster.clock.now().wallMs - member.clock.now().wallMs);
        });
      }
      case "store":
        if (isStoreNetworkFault(fault.what)) store.enableFault(fault.what);
        else store.underlyingStore[fault.what]();
        return endLater(() => store.clearFaults());
    }
  }

  async #drainNode(member: NodeInstance, deadlineMs = DEFAULT_DRAIN_DEADLINE_MS): Promise<void> {
    const { cluster, plan } = this.#simulation;
    const canBeLate = plan.faults.some(({ kind }) => kind === "pause" || kind === "clock");
    const cancel = member.clock.after(deadlineMs + STOP_AFTER_DRAIN_TIMEOUT_MS, () => {
      if (!canBeLate)
        this.#simulation.reportViolation(
          INVARIANT_NODE_DRAIN_MEETS_DEADLINE,
          `${member.name} still drains, with a deadline of ${deadlineMs} ms`,
        );
    });
    await cluster.stop(member, true, deadlineMs);
    cancel();
  }

  #scheduleFaultEnd(forMs: number, end: () => void): void {
    const endFault = this.#simulation.markFaultActive();
    const over = (): void => {
      end();
      endFault();
    };
    this.#activeFaults.add(over);
    this.#simulation.cluster.clock.after(forMs, () => {
      if (this.#activeFaults.delete(over)) over();
    });
  }

  /** Without a store, a node may leave only if another node can take over its in-memory states. */
  #canStopWithoutLosingState(member: NodeInstance): boolean {
    const isSettled = (other: NodeInstance): boolean =>
      other !== member &&
      other.state === "running" &&
      this.#simulation.isNodeUpLongerThan(other, MAX_NEW_NODE_DISCOVERY_MS);
    return this.#simulation.plan.variant !== "memory" || this.#simulation.cluster.present.some(isSettled);
  }
}
