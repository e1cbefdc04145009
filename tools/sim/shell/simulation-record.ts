import type { NodeId } from "../../../src/kernel/ids.ts";
import type { ServerLink } from "../../../src/testing/memory-bus/servers.ts";
import { type NodeInstance, SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { busServerIndexOfNode, networkDelayMs } from "../network-bounds.ts";
import type { Fault, TestPlan } from "../plan.ts";
import { isLosslessPlan } from "../plan-predicates.ts";
import { TraceHash } from "../trace-hash.ts";
import { InvariantViolation } from "../violation.ts";
import { ResentFrameChecker } from "./resent-frames.ts";
import { NodeTraceWriter } from "./trace-lines.ts";
import { TrafficChecker } from "./traffic-checker.ts";

/** A run with more events than this is in a livelock. Correct runs stay far below it. */
const LIVELOCK_EVENT_LIMIT = 400_000;

/** The longest time that a message can be in flight, including injected delays. */
const MAX_MESSAGE_DELAY_MS = 1_500;

/** The start of a node at an unused node index, a link fault that is too short to take a node down, or any other fault. */
type FaultSeverity = "start" | "survivable" | "fault";

interface FaultPeriod {
  readonly fromMs: number;
  readonly untilMs: number;
  /** The names of the affected nodes. Undefined means all nodes. */
  readonly names: readonly string[] | undefined;
  /** The fault was only a lost bus connection, of one node or of all nodes. */
  readonly isOutage: boolean;
  /** The default severity is `fault`. */
  readonly severity?: FaultSeverity;
}

/**
 * Records a run's observations, its faults and its first invariant violation. Every observation goes into the run's
 * fingerprint.
 */
export class SimulationRecord {
  readonly plan: TestPlan;
  readonly world: SimulatedCluster;
  readonly isLossless: boolean;
  /** The longest delay that the plan's network adds to a frame. */
  readonly networkDelayMs: number;
  readonly links: readonly ServerLink[];
  /** The traffic checks. They run only for plans that define a network. */
  readonly traffic: TrafficChecker | undefined;
  readonly trace = new TraceHash();
  readonly coveragePoints = new Set<string>();
  readonly injectedFaults = new Map<Fault["kind"], number>();
  /** Every node that has joined, by node ID. */
  readonly members = new Map<NodeId, NodeInstance>();
  /** The nodes for which a duplicate with the same name was started, and when that duplicate stopped. */
  readonly duplicateNodeStopTimesMs = new Map<NodeId, number>();
  violation: InvariantViolation | undefined;
  readonly #faultPeriods: FaultPeriod[] = [];
  readonly #traceWriter: NodeTraceWriter | undefined;

  /** @param onTraceLine receives a readable line for each event */
  constructor(plan: TestPlan, onTraceLine?: Tracer) {
    this.plan = plan;
    const tracer = onTraceLine && new NodeTraceWriter(plan, onTraceLine, () => this.world.nowMs);
    this.#traceWriter = tracer;
    this.isLossless = isLosslessPlan(plan);
    this.networkDelayMs = networkDelayMs(plan);
    const { network } = plan;
    this.traffic = network && new TrafficChecker(this);
    const resentFrames = new ResentFrameChecker(this);
    this.world = new SimulatedCluster({
      seed: plan.seed,
      delayMs: plan.delayMs,
      turnMs: plan.turnMs,
      frameBytes: plan.frameBytes,
      bytesPerSecond: network?.nodeBytesPerSecond,
      serverOf: network && ((name) => busServerName(busServerIndexOfNode(plan, nodeIndexOf(name)))),
      onLog: tracer && ((source, what, kind) => tracer.traceLine(source, what, kind)),
      onFrame: (frame) => {
        tracer?.traceFrame(frame);
        resentFrames.checkFrame(frame);
        this.traffic?.recordFrame(frame);
      },
      afterEvent: () => this.throwIfFailed(),
    });
    this.links = (network?.links ?? []).map(({ between: [left, right], ...shape }) =>
      this.world.network.linkServers(busServerName(left), busServerName(right), shape),
    );
  }

  /**
   * Adds an event that a program can observe to the fingerprint and the trace.
   *
   * @param kind the `kind` of the `TraceLine`
   */
  recordObservation(source: string, what: string, kind = "seen"): void {
    this.trace.add(Math.round(this.world.nowMs * 1_000));
    this.trace.addText(source);
    this.trace.addText(what);
    this.#traceWriter?.traceLine(source, what, kind);
  }

  /** The longest delivery time of a message that is not lost. */
  get maxDeliveryMs(): number {
    const { delayMs, turnMs, faults } = this.plan;
    const clogged = faults.reduce((sum, fault) => sum + (fault.kind === "clog" ? fault.byMs : 0), 0);
    const stalled = faults.reduce((sum, fault) => sum + (fault.kind === "stall" ? fault.forMs : 0), 0);
    return delayMs[1] + 2 * turnMs[1] + clogged + stalled + this.networkDelayMs + 5;
  }

  recordCoverage(name: string): void {
    this.coveragePoints.add(name);
  }

  /**
   * Records the first invariant violation, which ends the run after the current event. It does not throw, because the
   * calling code might catch the error.
   */
  fail(invariant: string, details: string): void {
    this.violation ??= new InvariantViolation(invariant, details, this.world.nowMs);
  }

  recordFault(names: readonly string[] | undefined, forMs: number, isOutage = false): void {
    const { nowMs } = this.world;
    this.#faultPeriods.push({ names, fromMs: nowMs, untilMs: nowMs + forMs, isOutage });
  }

  /** Records a fault of a link between servers. It can affect any node, through the nodes that it depends on. */
  recordLinkFault(forMs: number, isSurvivable: boolean): void {
    const { nowMs } = this.world;
    const untilMs = nowMs + forMs + this.networkDelayMs;
    const severity = isSurvivable ? "survivable" : "fault";
    this.#faultPeriods.push({ names: undefined, fromMs: nowMs, untilMs, isOutage: false, severity });
  }

  /** Records that a node starts at an unused node index. In plans that define a network, this does not count as a fault. */
  recordNodeStart(name: string): void {
    const { nowMs } = this.world;
    const severity = this.plan.network === undefined ? "fault" : "start";
    this.#faultPeriods.push({ names: [name], fromMs: nowMs, untilMs: nowMs, isOutage: false, severity });
  }

  /** The severity of the worst fault that could affect these nodes from `fromMs` until now. */
  worstFaultSeverity(fromMs: number, names: readonly string[]): "survivable" | "fault" | undefined {
    const severities = this.#faultPeriods
      .filter((each) => each.untilMs >= fromMs && (each.names?.some((name) => names.includes(name)) ?? true))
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
        each.fromMs <= untilMs + this.networkDelayMs &&
        each.untilMs >= fromMs &&
        !(
          ignoreOutagesOf !== undefined &&
          each.isOutage &&
          (each.names === undefined || each.names[0] === ignoreOutagesOf)
        ) &&
        (each.names === undefined || names === undefined || each.names.some((name) => names.includes(name))),
    );
  }

  /**
   * The earliest time that a change made at `atMs` can spread between these nodes. A bus outage delays it until the
   * reconnect.
   */
  earliestPropagationTimeMs(atMs: number, names: readonly string[]): number {
    const outages = this.#faultPeriods.filter(
      (each) =>
        each.isOutage &&
        each.fromMs <= atMs + MAX_MESSAGE_DELAY_MS + this.networkDelayMs &&
        each.untilMs >= atMs &&
        (each.names === undefined || each.names.some((name) => names.includes(name))),
    );
    return Math.max(atMs, ...outages.map(({ untilMs }) => untilMs));
  }

  /**
   * True if the whole bus fails while a message sent at `atMs` is in flight. The bus may then accept it but never
   * deliver it.
   */
  busFailsWhileMessageIsInFlight(atMs: number): boolean {
    return this.#faultPeriods.some(
      ({ fromMs, isOutage, names }) =>
        isOutage &&
        names === undefined &&
        fromMs >= atMs &&
        fromMs <= atMs + MAX_MESSAGE_DELAY_MS + this.networkDelayMs,
    );
  }

  /** Throws if an invariant was violated or the run is in a livelock. */
  throwIfFailed(): void {
    if (this.violation !== undefined) throw this.violation;
    if (this.world.events > LIVELOCK_EVENT_LIMIT)
      throw new InvariantViolation("no livelock", `${this.world.events} events`, this.world.nowMs);
  }
}

export function nodeIndexOf(name: string): number {
  return Number(name.slice(1));
}

function busServerName(server: number): string {
  return `server ${server}`;
}

export function nodeNameAt(nodeIndex: number): string {
  return `n${nodeIndex}`;
}
