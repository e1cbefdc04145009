import { fraction, type Random } from "../../../src/kernel/random.ts";
import type { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";

/** The part of a node that the simulated network uses. */
export interface NetworkEndpoint {
  /** The node's index in the plan. Links belong to the index, so they survive a restart. */
  readonly nodeIndex: number;
  /** False once the node's OS process has exited. */
  readonly isAlive: boolean;
  /** Whether the node is really connected to the bus, even if it has not noticed a change yet. */
  isConnected: boolean;
  /** Incremented when the connection drops, which loses all frames in flight. */
  disconnectCount: number;
  /** The kind of fault that caused the last disconnect. */
  disconnectCause: PlannedFault["kind"];
}

interface DirectedLink {
  readonly delayRandomSource: Random;
  lastDeliveryAtMs: number;
  extraDelayMs: number;
  /** The fraction of frames that each active fault drops. */
  readonly packetLossRates: number[];
  /** Decides which frames are dropped. */
  readonly packetLossRandomSource: Random;
}

/**
 * The simulated message bus. Frames between two nodes stay in order, but frames from different senders may overtake
 * each other, and a broadcast reaches its receivers at different times. Frames sent while disconnected are silently
 * lost.
 */
export class SimulatedNetwork {
  readonly #clock: VirtualClock;
  readonly #random: Random;
  readonly #delayRangeMs: readonly [number, number];
  readonly #directedLinks: DirectedLink[][] = [];
  /** How many active partitions separate each pair of nodes. */
  readonly #partitionCountByNodePair: number[][] = [];
  readonly #triggeredFaultKinds: Set<PlannedFault["kind"]>;
  #blackHolePartitionCount = 0;

  /** @param faultsThatHadEffect collects the kinds of fault that lost or delayed a frame */
  constructor(
    clock: VirtualClock,
    random: Random,
    delayMs: readonly [number, number],
    faultsThatHadEffect: Set<PlannedFault["kind"]>,
  ) {
    this.#clock = clock;
    this.#random = random;
    this.#delayRangeMs = delayMs;
    this.#triggeredFaultKinds = faultsThatHadEffect;
  }

  canReach(from: NetworkEndpoint, to: NetworkEndpoint): boolean {
    return this.#canReach(from.nodeIndex, to.nodeIndex);
  }

  partitionNodes(sides: readonly (readonly number[])[], by: 1 | -1, blackHole: boolean): void {
    if (blackHole) this.#blackHolePartitionCount += by;
    for (const [index, side] of sides.entries()) {
      for (const [otherIndex, other] of sides.entries()) {
        if (index === otherIndex) continue;
        for (const left of side) for (const right of other) this.#adjustPartitionCount(left, right, by);
      }
    }
  }

  /** @param share the fraction of frames that the fault drops */
  adjustPacketLoss(from: number, to: number, by: 1 | -1, share = 1): void {
    const { packetLossRates } = this.#linkBetween(from, to);
    if (by > 0) packetLossRates.push(share);
    else packetLossRates.splice(packetLossRates.indexOf(share), 1);
  }

  addLinkLatency(from: number, to: number, byMs: number): void {
    this.#linkBetween(from, to).extraDelayMs += byMs;
  }

  /** @param lost called instead of `arrive` if a fault drops the frame */
  send(from: NetworkEndpoint, to: NetworkEndpoint, arrive: () => void, lost?: () => void): void {
    const link = this.#linkBetween(from.nodeIndex, to.nodeIndex);
    const fault = this.#findFaultDroppingFrame(from, to, link);
    if (fault !== undefined) this.#recordDroppedFrame(fault, lost);
    if (fault !== undefined || !to.isAlive) return;
    const fromDrops = from.disconnectCount;
    const toDrops = to.disconnectCount;
    this.#deliverLater(link, 0, () => {
      if (!to.isAlive) return;
      if (to.disconnectCount !== toDrops) this.#recordDroppedFrame(to.disconnectCause, lost);
      else if (from.disconnectCount !== fromDrops) this.#recordDroppedFrame(from.disconnectCause, lost);
      else if (!this.#canReach(from.nodeIndex, to.nodeIndex)) this.#recordDroppedFrame("cut", lost);
      else arrive();
    });
  }

  /** Returns the kind of fault that would drop a frame sent now, if any. */
  #findFaultDroppingFrame(
    from: NetworkEndpoint,
    to: NetworkEndpoint,
    link: DirectedLink,
  ): PlannedFault["kind"] | undefined {
    if (!from.isConnected) return from.disconnectCause;
    if (!to.isAlive) return undefined;
    if (!to.isConnected) return to.disconnectCause;
    if (!this.#canReach(from.nodeIndex, to.nodeIndex)) return "cut";
    return link.packetLossRates.some((share) => fraction(link.packetLossRandomSource) < share)
      ? "deaf"
      : undefined;
  }

  #recordDroppedFrame(by: PlannedFault["kind"], lost: (() => void) | undefined): void {
    this.#triggeredFaultKinds.add(by);
    lost?.();
  }

  /** Probes whether `to` is subscribed. A "no responders" reply arrives only after the last frames that `to` sent. */
  probeNodeLiveness(
    from: NetworkEndpoint,
    to: NetworkEndpoint | undefined,
    nodeIndex: number,
    absent: () => void,
  ): void {
    if (!this.isConnectedAccordingToBroker(from, to, nodeIndex))
      this.deliverBrokerReply(from, absent, this.#linkBetween(nodeIndex, from.nodeIndex).lastDeliveryAtMs);
  }

  /** Unlike a probe, a query gets no reply across a partition. */
  queryServerAbout(from: NetworkEndpoint, about: NetworkEndpoint, absent: () => void): void {
    if (this.#canReach(from.nodeIndex, about.nodeIndex))
      this.probeNodeLiveness(from, about, about.nodeIndex, absent);
  }

  /** True if the server of `from` believes that `to` is connected. */
  isConnectedAccordingToBroker(
    from: NetworkEndpoint,
    to: NetworkEndpoint | undefined,
    nodeIndex: number,
  ): boolean {
    return this.#canReach(from.nodeIndex, nodeIndex)
      ? to?.isAlive === true && to.isConnected
      : this.#blackHolePartitionCount > 0;
  }

  /** Delivers a reply of the node's own server. */
  deliverBrokerReply(to: NetworkEndpoint, arrive: () => void, notBeforeMs = 0): void {
    if (!to.isConnected) return;
    const { disconnectCount: drops } = to;
    this.#deliverLater(this.#linkBetween(-1, to.nodeIndex), notBeforeMs, () => {
      if (to.isAlive && to.isConnected && to.disconnectCount === drops) arrive();
    });
  }

  #deliverLater(link: DirectedLink, notBeforeMs: number, run: () => void): void {
    const nowMs = this.#clock.now().monotonicMs;
    const [minMs, maxMs] = this.#delayRangeMs;
    if (link.extraDelayMs > 0) this.#triggeredFaultKinds.add("clog");
    const delayMs = minMs + fraction(link.delayRandomSource) * (maxMs - minMs) + link.extraDelayMs;
    const atMs = Math.max(nowMs + delayMs, link.lastDeliveryAtMs, notBeforeMs);
    link.lastDeliveryAtMs = atMs;
    this.#clock.after(atMs - nowMs, run);
  }

  #canReach(left: number, right: number): boolean {
    return (this.#partitionCountByNodePair[left]?.[right] ?? 0) === 0;
  }

  #adjustPartitionCount(left: number, right: number, by: 1 | -1): void {
    const row = this.#partitionCountByNodePair[left] ?? [];
    row[right] = (row[right] ?? 0) + by;
    this.#partitionCountByNodePair[left] = row;
  }

  /** @param from the sender's index, or -1 for the bus itself */
  #linkBetween(from: number, to: number): DirectedLink {
    const row = this.#directedLinks[from + 1] ?? [];
    const link = row[to] ?? {
      delayRandomSource: this.#random.fork(`${from}→${to}`),
      lastDeliveryAtMs: 0,
      extraDelayMs: 0,
      packetLossRates: [],
      packetLossRandomSource: this.#random.fork(`losses:${from}→${to}`),
    };
    row[to] = link;
    this.#directedLinks[from + 1] = row;
    return link;
  }
}
