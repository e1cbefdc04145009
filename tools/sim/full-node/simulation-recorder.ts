import type { NodeId } from "../../../src/kernel/ids.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { ContactHistory } from "../checking/contact-history.ts";
import { brokerIndexOfNode, maxNetworkDelayMs } from "../checking/network-bounds.ts";
import { InvariantViolation } from "../checking/violation.ts";
import { FullNodeCluster } from "../cluster/full-node-cluster.ts";
import type { ServerLink } from "../cluster/servers.ts";
import { TraceHash } from "../determinism/trace-hash.ts";
import type { TestPlan } from "../plans/plan.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import { planLosesNoMessages } from "../plans/plan-predicates.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { RetransmissionChecker } from "./messaging/retransmissions.ts";
import { TrafficChecker } from "./nodes/traffic-checker.ts";
import { NodeTraceWriter } from "./trace-lines.ts";

/** A run with more events than this is in a livelock. Correct runs stay far below it. */
const LIVELOCK_EVENT_LIMIT = 400_000;

/** The longest time that a message can be in flight, including injected delays. */
const MAX_MESSAGE_DELAY_MS = 1_500;

/** Frames on these subjects have messages and sequence numbers of their own. */
const TOPIC_SUBJECT = /^rc\.[^.]+\.topic\./;

/** The start of a node at an unused node index, a link fault that is too short to take a node down, or any other fault. */
type FaultSeverity = "start" | "survivable" | "fault";

interface FaultPeriod {
  readonly fromMs: number;
  readonly untilMs: number;
  /** The names of the affected nodes. Undefined means all nodes. */
  readonly affectedNodeNames: readonly string[] | undefined;
  /** The fault was only a lost bus connection, of one node or of all nodes. */
  readonly isBrokerDisconnect: boolean;
  /** The default severity is `fault`. */
  readonly severity?: FaultSeverity;
}

/**
 * Records a run's observations, its faults and its first invariant violation. Every observation goes into the run's
 * fingerprint.
 */
export class SimulationRecorder {
  readonly plan: TestPlan;
  readonly cluster: FullNodeCluster;
  readonly isNetworkLossless: boolean;
  /** The longest delay that the plan's network adds to a frame. */
  readonly maxNetworkDelayMs: number;
  readonly linksBetweenBrokers: readonly ServerLink[];
  /** The traffic checks. They run only for plans that define a network. */
  readonly networkTrafficChecker: TrafficChecker | undefined;
  readonly contacts = new ContactHistory();
  readonly traceHash = new TraceHash();
  readonly coveragePoints = new Set<string>();
  readonly injectedFaultCounts = new Map<PlannedFault["kind"], number>();
  /** Every node that has joined, by node ID. */
  readonly nodesById = new Map<NodeId, NodeInstance>();
  /** The nodes for which a duplicate with the same name was started, and when that duplicate stopped. */
  readonly duplicateNodeStopTimesMs = new Map<NodeId, number>();
  /** How many frames were routed to a node on the subjects of single topics. Probes use those of nodes. */
  topicFrames = 0;
  firstInvariantViolation: InvariantViolation | undefined;
  readonly #faultPeriods: FaultPeriod[] = [];
  readonly #traceWriter: NodeTraceWriter | undefined;

  /** @param onTraceLine receives a readable line for each event */
  constructor(plan: TestPlan, onTraceLine?: TraceLineListener) {
    this.plan = plan;
    const tracer = onTraceLine && new NodeTraceWriter(plan, onTraceLine, () => this.cluster.nowMs);
    this.#traceWriter = tracer;
    this.isNetworkLossless = planLosesNoMessages(plan);
    this.maxNetworkDelayMs = maxNetworkDelayMs(plan);
    const { network } = plan;
    this.networkTrafficChecker = network && new TrafficChecker(this);
    const resentFrames = new RetransmissionChecker(this);
    this.cluster = new FullNodeCluster({
      seed: plan.seed,
      delayMs: plan.delayMs,
      turnMs: plan.turnMs,
      frameBytes: plan.frameBytes,
      bytesPerSecond: network?.nodeBytesPerSecond,
      serverOf: network && ((name) => brokerName(brokerIndexOfNode(plan, nodeIndexOf(name)))),
      onLog: tracer && ((source, what, kind) => tracer.writeTraceLine(source, what, kind)),
      onFrame: (frame) => {
        const isOfTopic = TOPIC_SUBJECT.test(frame.subject);
        tracer?.traceFrame(frame, isOfTopic);
        resentFrames.checkFrame(frame, isOfTopic);
        if (!isOfTopic) this.networkTrafficChecker?.recordFrame(frame);
        else if (!frame.subject.includes(".topic.=")) this.topicFrames += 1;
      },
      afterEvent: () => this.throwIfFailed(),
    });
    this.linksBetweenBrokers = (network?.links ?? []).map(({ between: [left, right], ...shape }) =>
      this.cluster.network.linkServers(brokerName(left), brokerName(right), shape),
    );
  }

  /**
   * Adds an event that a program can observe to the fingerprint and the trace.
   *
   * @param kind the `kind` of the `TraceLine`
   */
  recordTraceEvent(source: string, what: string, kind = "seen"): void {
    this.traceHash.addNumber(Math.round(this.cluster.nowMs * 1_000));
    this.traceHash.addText(source);
    this.traceHash.addText(what);
    this.#traceWriter?.writeTraceLine(source, what, kind);
  }

  /** The longest delivery time of a message that is not lost. */
  get maxMessageDeliveryMs(): number {
    const { delayMs, turnMs, faults } = this.plan;
    const clogged = faults.reduce((sum, fault) => sum + (fault.kind === "clog" ? fault.byMs : 0), 0);
    const stalled = faults.reduce((sum, fault) => sum + (fault.kind === "stall" ? fault.forMs : 0), 0);
    return delayMs[1] + 2 * turnMs[1] + clogged + stalled + this.maxNetworkDelayMs + 5;
  }

  recordCoverage(name: string): void {
    this.coveragePoints.add(name);
  }

  /**
   * Records the first invariant violation, which ends the run after the current event. It does not throw, because the
   * calling code might catch the error.
   */
  reportViolation(invariant: string, details: string): void {
    this.firstInvariantViolation ??= new InvariantViolation(invariant, details, this.cluster.nowMs);
  }

  recordFault(
    affectedNodeNames: readonly string[] | undefined,
    forMs: number,
    isBrokerDisconnect = false,
  ): void {
    const { nowMs } = this.cluster;
    this.#faultPeriods.push({ affectedNodeNames, fromMs: nowMs, untilMs: nowMs + forMs, isBrokerDisconnect });
  }

  /** Records a fault of a link between servers. It can affect any node, through the nodes that it depends on. */
  recordLinkFault(forMs: number, isSurvivable: boolean): void {
    const { nowMs } = this.cluster;
    const untilMs = nowMs + forMs + this.maxNetworkDelayMs;
    const severity = isSurvivable ? "survivable" : "fault";
    this.#faultPeriods.push({
      affectedNodeNames: undefined,
      fromMs: nowMs,
      untilMs,
      isBrokerDisconnect: false,
      severity,
    });
  }

  /** Records that a node starts at an unused node index. In plans that define a network, this does not count as a fault. */
  recordNodeStart(name: string): void {
    const { nowMs } = this.cluster;
    const severity = this.plan.network === undefined ? "fault" : "start";
    this.#faultPeriods.push({
      affectedNodeNames: [name],
      fromMs: nowMs,
      untilMs: nowMs,
      isBrokerDisconnect: false,
      severity,
    });
  }

  /** The severity of the worst fault that could affect these nodes from `fromMs` until now. */
  worstFaultSeveritySince(fromMs: number, names: readonly string[]): "survivable" | "fault" | undefined {
    const severities = this.#faultPeriods
      .filter(
        (each) =>
          each.untilMs >= fromMs && (each.affectedNodeNames?.some((name) => names.includes(name)) ?? true),
      )
      .map(({ severity }) => severity ?? "fault");
    return (["fault", "survivable"] as const).find((severity) => severities.includes(severity));
  }

  /**
   * True if any fault could have affected these nodes in this period.
   *
   * @param ignoreOutagesOf ignore disconnects of this node, and outages of the whole bus
   */
  wasAffectedByFault(
    fromMs: number,
    untilMs: number,
    names?: readonly string[],
    ignoreOutagesOf?: string,
  ): boolean {
    return this.#faultPeriods.some(
      (each) =>
        each.fromMs <= untilMs + this.maxNetworkDelayMs &&
        each.untilMs >= fromMs &&
        !(
          ignoreOutagesOf !== undefined &&
          each.isBrokerDisconnect &&
          (each.affectedNodeNames === undefined || each.affectedNodeNames[0] === ignoreOutagesOf)
        ) &&
        (each.affectedNodeNames === undefined ||
          names === undefined ||
          each.affectedNodeNames.some((name) => names.includes(name))),
    );
  }

  /**
   * The earliest time that a change made at `atMs` can spread between these nodes. A bus outage delays it until the
   * reconnect.
   */
  earliestDeliveryTimeMs(atMs: number, names: readonly string[]): number {
    const outages = this.#faultPeriods.filter(
      (each) =>
        each.isBrokerDisconnect &&
        each.fromMs <= atMs + MAX_MESSAGE_DELAY_MS + this.maxNetworkDelayMs &&
        each.untilMs >= atMs &&
        (each.affectedNodeNames === undefined || each.affectedNodeNames.some((name) => names.includes(name))),
    );
    return Math.max(atMs, ...outages.map(({ untilMs }) => untilMs));
  }

  /**
   * True if the whole bus fails while a message sent at `atMs` is in flight. The bus may then accept it but never
   * deliver it.
   */
  brokerFailsDuringDelivery(atMs: number): boolean {
    return this.#faultPeriods.some(
      ({ fromMs, isBrokerDisconnect, affectedNodeNames }) =>
        isBrokerDisconnect &&
        affectedNodeNames === undefined &&
        fromMs >= atMs &&
        fromMs <= atMs + MAX_MESSAGE_DELAY_MS + this.maxNetworkDelayMs,
    );
  }

  /** Throws if an invariant was violated or the run is in a livelock. */
  throwIfFailed(): void {
    if (this.firstInvariantViolation !== undefined) throw this.firstInvariantViolation;
    if (this.cluster.events > LIVELOCK_EVENT_LIMIT)
      throw new InvariantViolation("no livelock", `${this.cluster.events} events`, this.cluster.nowMs);
  }
}

export function nodeIndexOf(name: string): number {
  return Number(name.slice(1));
}

function brokerName(server: number): string {
  return `server ${server}`;
}

export function nodeNameForIndex(nodeIndex: number): string {
  return `n${nodeIndex}`;
}
