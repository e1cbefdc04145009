import type { NodeId } from "../../../src/kernel/ids.ts";
import type { ServerLink } from "../../../src/testing/memory-bus/servers.ts";
import { type NodeInstance, SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { networkDelayMs, serverOfPlace } from "../network-bounds.ts";
import type { Fault, Plan } from "../plan.ts";
import { isLosslessPlan } from "../plan-predicates.ts";
import { TraceHash } from "../trace-hash.ts";
import { Violation } from "../violation.ts";
import { Repeats } from "./repeats.ts";
import { Teller } from "./trace-lines.ts";
import { Traffic } from "./traffic.ts";

/** No run of a sound core comes near this many events. */
const LIVELOCK_EVENTS = 400_000;

/** No message is under way for longer, whatever slows it down. */
const UNDER_WAY_MS = 1_500;

/** The start of a node at a free place, a fault of a link that is too short to take a node down, or any other fault. */
type Severity = "start" | "survivable" | "fault";

interface Disturbance {
  readonly fromMs: number;
  readonly untilMs: number;
  /** Undefined: everybody's. */
  readonly names: readonly string[] | undefined;
  /** Nothing but the connection of this node, or of everybody, was gone. */
  readonly isOutage: boolean;
  /** By default a `fault`. */
  readonly severity?: Severity;
}

/** What a run has seen, and the first thing that was wrong with it. Everything seen goes into its fingerprint. */
export class RunRecord {
  readonly plan: Plan;
  readonly world: SimulatedCluster;
  readonly isCalm: boolean;
  /** The most that the plan's network adds to the way of a frame. */
  readonly networkMs: number;
  readonly links: readonly ServerLink[];
  /** Only for plans with a network. */
  readonly traffic: Traffic | undefined;
  readonly trace = new TraceHash();
  readonly marks = new Set<string>();
  readonly injected = new Map<Fault["kind"], number>();
  /** By the ids that nodes have given themselves. */
  readonly members = new Map<NodeId, NodeInstance>();
  /** The nodes beside which a second one of their name was started, and when that has ended. */
  readonly namesakes = new Map<NodeId, number>();
  violation: Violation | undefined;
  readonly #disturbances: Disturbance[] = [];
  readonly #teller: Teller | undefined;

  /** @param tell for a reader: a line for each thing that happens */
  constructor(plan: Plan, tell?: Tracer) {
    this.plan = plan;
    const teller = tell && new Teller(plan, tell, () => this.world.nowMs);
    this.#teller = teller;
    this.isCalm = isLosslessPlan(plan);
    this.networkMs = networkDelayMs(plan);
    const { network } = plan;
    this.traffic = network && new Traffic(this);
    const repeats = new Repeats(this);
    this.world = new SimulatedCluster({
      seed: plan.seed,
      delayMs: plan.delayMs,
      turnMs: plan.turnMs,
      frameBytes: plan.frameBytes,
      bytesPerSecond: network?.nodeBytesPerSecond,
      serverOf: network && ((name) => nameOfServer(serverOfPlace(plan, placeOf(name)))),
      onLog: teller && ((who, what, kind) => teller.line(who, what, kind)),
      onFrame: (frame) => {
        teller?.frame(frame);
        repeats.frame(frame);
        this.traffic?.frame(frame);
      },
      afterEvent: () => this.look(),
    });
    this.links = (network?.links ?? []).map(({ between: [left, right], ...shape }) =>
      this.world.network.linkServers(nameOfServer(left), nameOfServer(right), shape),
    );
  }

  /**
   * Something that a program could see has happened.
   *
   * @param kind as of a `TraceLine`
   */
  observe(who: string, what: string, kind = "seen"): void {
    this.trace.add(Math.round(this.world.nowMs * 1_000));
    this.trace.addText(who);
    this.trace.addText(what);
    this.#teller?.line(who, what, kind);
  }

  /** How long a message is under way at most, where it is not lost. */
  get wayMs(): number {
    const { delayMs, turnMs, faults } = this.plan;
    const clogged = faults.reduce((sum, fault) => sum + (fault.kind === "clog" ? fault.byMs : 0), 0);
    const stalled = faults.reduce((sum, fault) => sum + (fault.kind === "stall" ? fault.forMs : 0), 0);
    return delayMs[1] + 2 * turnMs[1] + clogged + stalled + this.networkMs + 5;
  }

  mark(name: string): void {
    this.marks.add(name);
  }

  /** Said from anywhere, also from code whose throws are caught: the run ends after this event. The first one counts. */
  fail(invariant: string, seen: string): void {
    this.violation ??= new Violation(invariant, seen, this.world.nowMs);
  }

  disturb(names: readonly string[] | undefined, forMs: number, isOutage = false): void {
    const { nowMs } = this.world;
    this.#disturbances.push({ names, fromMs: nowMs, untilMs: nowMs + forMs, isOutage });
  }

  /** Notes a fault of a link between servers. Any node may feel it, through the nodes that it depends on. */
  disturbLink(forMs: number, isSurvivable: boolean): void {
    const { nowMs } = this.world;
    const untilMs = nowMs + forMs + this.networkMs;
    const severity = isSurvivable ? "survivable" : "fault";
    this.#disturbances.push({ names: undefined, fromMs: nowMs, untilMs, isOutage: false, severity });
  }

  /** Notes that a node starts at a free place. On a plan's own network, that is no excuse for the rules about faults. */
  disturbByStart(name: string): void {
    const { nowMs } = this.world;
    const severity = this.plan.network === undefined ? "fault" : "start";
    this.#disturbances.push({ names: [name], fromMs: nowMs, untilMs: nowMs, isOutage: false, severity });
  }

  /** The worst fault that these nodes could feel from `fromMs` until now. */
  worstFault(fromMs: number, names: readonly string[]): "survivable" | "fault" | undefined {
    const felt = this.#disturbances
      .filter((each) => each.untilMs >= fromMs && (each.names?.some((name) => names.includes(name)) ?? true))
      .map(({ severity }) => severity ?? "fault");
    return (["fault", "survivable"] as const).find((severity) => felt.includes(severity));
  }

  /**
   * Whether anything that went wrong could be felt by these nodes in this time.
   *
   * @param but the outages of this node do not count, nor those of the whole bus
   */
  wasDisturbed(fromMs: number, untilMs: number, names?: readonly string[], but?: string): boolean {
    return this.#disturbances.some(
      (each) =>
        each.fromMs <= untilMs + this.networkMs &&
        each.untilMs >= fromMs &&
        !(but !== undefined && each.isOutage && (each.names === undefined || each.names[0] === but)) &&
        (each.names === undefined || names === undefined || each.names.some((name) => names.includes(name))),
    );
  }

  /** From when on these could hear of what one of them did then: who has no connection tells it when that is back. */
  heardFromMs(atMs: number, names: readonly string[]): number {
    const outages = this.#disturbances.filter(
      (each) =>
        each.isOutage &&
        each.fromMs <= atMs + UNDER_WAY_MS + this.networkMs &&
        each.untilMs >= atMs &&
        (each.names === undefined || each.names.some((name) => names.includes(name))),
    );
    return Math.max(atMs, ...outages.map(({ untilMs }) => untilMs));
  }

  /** Whether the whole bus goes while what is said now is under way: it may have been taken, and not passed on. */
  diesSoonAfter(atMs: number): boolean {
    return this.#disturbances.some(
      ({ fromMs, isOutage, names }) =>
        isOutage && names === undefined && fromMs >= atMs && fromMs <= atMs + UNDER_WAY_MS + this.networkMs,
    );
  }

  /** Ends the run if something was wrong. */
  look(): void {
    if (this.violation !== undefined) throw this.violation;
    if (this.world.events > LIVELOCK_EVENTS)
      throw new Violation("no livelock", `${this.world.events} events`, this.world.nowMs);
  }
}

export function placeOf(name: string): number {
  return Number(name.slice(1));
}

function nameOfServer(server: number): string {
  return `server ${server}`;
}

export function nameOfPlace(place: number): string {
  return `n${place}`;
}
