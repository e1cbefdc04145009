import type { SimLeaseNode } from "./node.ts";
import type { LeaseFault, LeaseTestPlan } from "./plan.ts";
import { describeLeaseFault, diagramLaneOfFault, diagramLaneOfServer } from "./trace-lines.ts";
import type { SimulatedLeaseCluster } from "./world.ts";

type ServerFault = Extract<LeaseFault, { readonly kind: "restart" | "serverPause" | "serverStep" }>;
type NodeFault = Exclude<LeaseFault, ServerFault>;
type LinkFault = Extract<NodeFault, { readonly server: number }>;

export interface LeaseFaultInjectorOptions {
  readonly plan: LeaseTestPlan;
  readonly world: SimulatedLeaseCluster;
  crashNode(node: SimLeaseNode): void;
  recordCoverage(point: string): void;
}

/** Injects a plan's faults into the lease simulation, and ends them on schedule. */
export class LeaseFaultInjector {
  /** How many faults of each kind were injected. */
  readonly injectedFaults = new Map<LeaseFault["kind"], number>();
  readonly #testPlan: LeaseTestPlan;
  readonly #cluster: SimulatedLeaseCluster;
  readonly #options: LeaseFaultInjectorOptions;

  constructor(options: LeaseFaultInjectorOptions) {
    this.#testPlan = options.plan;
    this.#cluster = options.world;
    this.#options = options;
  }

  inject(fault: LeaseFault): void {
    this.injectedFaults.set(fault.kind, (this.injectedFaults.get(fault.kind) ?? 0) + 1);
    this.#cluster.traceWriter?.traceLine(diagramLaneOfFault(fault), "fault", describeLeaseFault(fault));
    if (!("node" in fault)) {
      this.#injectServerFault(fault);
      return;
    }
    const node = this.#cluster.nodeAt(fault.node);
    if (node === undefined) return;
    if ("server" in fault) this.#injectLinkFault(node, fault);
    else this.#injectNodeFault(node, fault);
  }

  /** Ends all faults. Clock drift within the configured bound is left in place. */
  endAll(): void {
    const world = this.#cluster;
    for (const node of world.nodes) {
      // A node with a very slow clock renews so rarely that otherwise idle lease servers would conclude that they had
      // stalled.
      if (!this.#testPlan.areClocksSound && !node.isSuspended) {
        node.clock.setRate(1);
        node.rescheduleTimer();
      }
      for (const server of world.servers.keys()) {
        Object.assign(world.linkBetween(node, server), { isDroppingReplies: false, extraDelayMs: 0 });
        world.healLink(node, server);
      }
      for (const other of world.nodes) world.setPeersBlocked(node, other, false);
    }
  }

  #scheduleFaultEnd(fault: LeaseFault, run: () => void): void {
    this.#cluster.clock.after(fault.forMs, run);
  }

  #injectServerFault(fault: ServerFault): void {
    const world = this.#cluster;
    const server = world.servers[fault.server];
    if (server === undefined) return;
    switch (fault.kind) {
      case "restart":
        if (!this.#canTolerateAnotherServerDataLoss()) return;
        world.faultsThatHadEffect.add(fault.kind);
        this.#options.recordCoverage(`server data after a fault: ${fault.data}`);
        if (fault.data === "wiped") server.wipe();
        else world.restartServer(fault.server, fault.data);
        return;
      case "serverPause":
        server.pause();
        this.#scheduleFaultEnd(fault, () => server.resume());
        this.#tracePause(diagramLaneOfServer(fault.server), fault);
        return;
      case "serverStep":
        server.jumpWallClock(fault.byMs);
        return;
    }
  }

  /** Leases tolerate data loss on a minority of servers. Another server may lose data only after those have recovered. */
  #canTolerateAnotherServerDataLoss(): boolean {
    const { servers } = this.#cluster;
    const recovering = servers.filter(({ isReady }) => !isReady).length;
    return recovering + 1 <= (servers.length - 1) / 2;
  }

  #injectLinkFault(node: SimLeaseNode, fault: LinkFault): void {
    const world = this.#cluster;
    const { forMs, server } = fault;
    const link = world.linkBetween(node, server);
    switch (fault.kind) {
      case "cut":
        world.cutLink(node, server, forMs / 3);
        this.#scheduleFaultEnd(fault, () => world.healLink(node, server));
        return;
      case "mute":
        link.isDroppingReplies = true;
        this.#scheduleFaultEnd(fault, () => {
          link.isDroppingReplies = false;
        });
        return;
      case "late": {
        const deliverHeld = world.delayRequestsToServer(node, server);
        world.clock.after(forMs / 2, () => {
          link.heldRequests = undefined;
          world.breakConnection(node, server);
        });
        this.#scheduleFaultEnd(fault, deliverHeld);
        return;
      }
      case "slow":
        link.extraDelayMs = fault.byMs;
        this.#scheduleFaultEnd(fault, () => {
          link.extraDelayMs = 0;
        });
        return;
      case "break":
        if (link.isUp) world.faultsThatHadEffect.add(fault.kind);
        world.breakConnection(node, server);
        return;
    }
  }

  #injectNodeFault(node: SimLeaseNode, fault: Exclude<NodeFault, LinkFault>): void {
    const world = this.#cluster;
    switch (fault.kind) {
      case "pause":
        node.pause();
        this.#scheduleFaultEnd(fault, () => node.resume());
        this.#tracePause(node.nodeIndex, fault);
        return;
      case "crash": {
        this.#options.crashNode(node);
        const next = world.start(node.nodeIndex);
        world.traceWriter?.traceNodeStart(next);
        return;
      }
      case "suspend":
        node.suspend();
        this.#scheduleFaultEnd(fault, () => node.wake());
        this.#tracePause(node.nodeIndex, fault);
        return;
      case "deaf": {
        const other = world.nodeAt(fault.other);
        if (other === undefined) return;
        world.setPeersBlocked(node, other, true);
        this.#scheduleFaultEnd(fault, () => world.setPeersBlocked(node, other, false));
        return;
      }
      case "step":
        // Let the node read its clock now: it could not detect a wall-clock step that a later suspend cancels out.
        if (!node.isSuspended) node.clock.stepWall(fault.byMs);
        node.stateMachine.quorum(node.now());
        if (!node.isSuspended && fault.byMs !== 0) world.faultsThatHadEffect.add(fault.kind);
        return;
      case "drift":
        if (!node.isSuspended) node.clock.setRate(fault.rate);
        node.rescheduleTimer();
        return;
    }
  }

  /** Shows the pause in the trace. If two pauses overlap, the trace shows a resume when the first one ends. */
  #tracePause(lane: number, fault: LeaseFault): void {
    const { traceWriter } = this.#cluster;
    traceWriter?.traceLine(lane, "standstill", "stands still", [], "paused");
    this.#scheduleFaultEnd(fault, () => traceWriter?.traceLine(lane, "standstill", "goes on", [], "up"));
  }
}
