import type { ResolverOutcome } from "../../../src/global/clash-coordinator.ts";
import type { Stamp } from "../../../src/kernel/hlc.ts";
import { makeIncarnation, makeNodeId, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { fraction, type Random, SeededRandom } from "../../../src/kernel/random.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { FailureDetection, NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import type { Clash } from "../../../src/resolve/types.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import type { Invariant } from "../invariant.ts";
import type { Fault, Plan } from "../plan.ts";
import { TraceHash } from "../trace-hash.ts";
import { Violation } from "../violation.ts";
import { Network } from "./network.ts";
import { SimNode, type TrackedRequest } from "./node.ts";
import { simulateResolver } from "./simulated-resolver.ts";
import { type Tracer, traceMessages, traceStep } from "./trace-lines.ts";

/** No run of a sound core comes near this many events. */
const LIVELOCK_EVENTS = 200_000;

/** How long an arbiter may take. */
export const ARBITER_TIMEOUT_MS = 3_000;

/** What goes on between machines and their clocks. */
const UNTOLD_INPUTS: ReadonlySet<NodeInput["kind"]> = new Set(["tick", "frame", "flush"]);
const UNTOLD_EFFECTS: ReadonlySet<NodeEffect["kind"]> = new Set([
  "send",
  "broadcast",
  "probe",
  "probeSubscribers",
  "wrote",
  "log",
]);

/** A clash that a node was shown. */
export interface ResolverCall {
  readonly node: SimNode;
  readonly clash: Clash;
  readonly atMs: number;
  readonly winner: Pid | "none" | undefined;
}

/** Something that went wrong on purpose, for as long as it can be felt. */
export interface Disturbance {
  readonly kind: Fault["kind"];
  readonly fromMs: number;
  untilMs: number;
  /** Undefined: everybody's. */
  readonly places: readonly number[] | undefined;
}

export interface WorldHooks {
  readonly invariants: readonly ((world: World) => Invariant)[];
  /** What user code makes of a clash, in place of what the plan says. */
  readonly resolver?: ((clash: Clash) => ResolverOutcome) | undefined;
  /** Of every node, in place of the defaults and of what the plan says. */
  readonly times?: Partial<FailureDetection> | undefined;
  /** For runs that are long on purpose: after so many events one counts as a livelock. */
  readonly mostEvents?: number | undefined;
  /** For a reader: a line for each thing that happens. */
  readonly tell?: Tracer | undefined;
}

type Hook<K extends keyof Invariant> = NonNullable<Invariant[K]>;

/** One run of a plan on machines alone: no promise, no timer but the world's, nothing left to chance but by the seed. */
export class World {
  readonly clock = new VirtualClock();
  readonly random: Random;
  readonly network: Network;
  readonly trace = new TraceHash();
  /** Every incarnation there was. */
  readonly allNodes: SimNode[] = [];
  readonly resolverCalls: ResolverCall[] = [];
  readonly disturbances: Disturbance[] = [];
  /** Every request, in order. */
  readonly asked: TrackedRequest[] = [];
  /** How often each kind of fault was injected. */
  readonly injected = new Map<Fault["kind"], number>();
  /** The kinds that somebody felt: a message was lost or late, work was left undone, time went by wrongly. */
  readonly effective = new Set<Fault["kind"]>();
  readonly marks = new Set<string>();
  events = 0;
  readonly #present = new Map<number, SimNode>();
  readonly #byId = new Map<NodeId, SimNode>();
  readonly #invariants: readonly Invariant[];
  readonly #onStep: readonly Hook<"stepped">[];
  readonly #onTold: readonly Hook<"steppedVisibly">[];
  readonly #onSettled: readonly Hook<"settled">[];
  readonly #onSent: readonly Hook<"sent">[];
  readonly #hooks: WorldHooks;
  readonly #tell: WorldHooks["tell"];
  readonly #userRandom: Random;
  #incarnations = 0;

  constructor(
    readonly plan: Plan,
    hooks: WorldHooks,
  ) {
    this.random = new SeededRandom(plan.seed);
    this.network = new Network(this.clock, this.random.fork("network"), plan.delayMs, this.effective);
    this.#userRandom = this.random.fork("user code");
    this.#hooks = hooks;
    this.#tell = hooks.tell;
    this.#invariants = hooks.invariants.map((make) => make(this));
    this.#onStep = hooksOf(this.#invariants, "stepped");
    this.#onTold = hooksOf(this.#invariants, "steppedVisibly");
    this.#onSettled = hooksOf(this.#invariants, "settled");
    this.#onSent = hooksOf(this.#invariants, "sent");
  }

  get nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  /** Those whose OS process runs, by their places. */
  get present(): readonly SimNode[] {
    return [...this.#present.values()];
  }

  at(place: number): SimNode | undefined {
    return this.#present.get(place);
  }

  nodeOf(id: NodeId): SimNode | undefined {
    return this.#byId.get(id);
  }

  /** The faults have long been over. */
  atQuiescence(): void {
    for (const invariant of this.#invariants) invariant.atQuiescence?.();
  }

  fail(invariant: string, seen: string): never {
    throw new Violation(invariant, seen, this.nowMs);
  }

  mark(name: string): void {
    this.marks.add(name);
  }

  /** A line about what no machine did. */
  tell(place: number, kind: string, text: string): void {
    this.#tell?.({ atMs: this.nowMs, place, kind, text, about: [] });
  }

  /** A machine has made a step; its effects are not carried out yet. */
  stepped(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    this.events += 1;
    if (this.events > (this.#hooks.mostEvents ?? LIVELOCK_EVENTS))
      this.fail("no livelock", `${this.events} events`);
    const { trace } = this;
    trace.add(Math.round(this.nowMs * 1_000));
    trace.add(node.place * 64 + effects.length);
    trace.add(input.kind.length * 256 + input.kind.charCodeAt(0));
    let isTold = !UNTOLD_INPUTS.has(input.kind);
    for (const effect of effects) {
      trace.add(effect.kind.length * 256 + effect.kind.charCodeAt(2));
      isTold ||= !UNTOLD_EFFECTS.has(effect.kind);
    }
    // First, so that a reader sees the step that broke a rule.
    if (this.#tell !== undefined) traceStep(this, this.#tell, node, input, effects);
    // A third of all steps: the clock goes on, and nobody learns anything.
    if (input.kind === "tick" && effects.length === 0) return;
    for (const hook of this.#onStep) hook(node, input, effects);
    if (isTold) for (const hook of this.#onTold) hook(node, input, effects);
  }

  /** What the step asked for has been done. */
  settled(node: SimNode, input: NodeInput): void {
    for (const hook of this.#onSettled) hook(node, input);
  }

  transmit(
    from: SimNode,
    to: NodeId | undefined,
    scope: string | undefined,
    messages: readonly ClusterMessage[],
  ): void {
    const stamp = from.machine.stamp(from.clock.now());
    for (const hook of this.#onSent) hook(from, stamp);
    if (to !== undefined) {
      const receiver = this.#byId.get(to);
      if (receiver !== undefined) this.#send(from, receiver, stamp, messages);
      return;
    }
    for (const other of this.#present.values()) {
      if (other !== from && (scope !== undefined || other.isSubscribed))
        this.#send(from, other, stamp, messages);
    }
  }

  #send(from: SimNode, to: SimNode, stamp: Stamp, messages: readonly ClusterMessage[]): void {
    const tell = this.#tell;
    const lost =
      tell &&
      (() =>
        traceMessages(messages, (text, about) =>
          tell({ atMs: this.nowMs, place: to.place, kind: "lost", text, about, from: from.place }),
        ));
    this.network.send(from, to, () => to.receive(from, stamp, messages), lost);
  }

  probe(from: SimNode, to: NodeId): void {
    const node = this.#byId.get(to);
    if (node === undefined) return;
    this.network.probe(from, node, node.place, () => from.feed({ kind: "noResponders", node: to }));
  }

  probeSubscribers(from: SimNode): void {
    if (!this.#hasSubscribers(from)) this.network.reply(from, () => from.feed({ kind: "noSubscribers" }));
    this.network.reply(from, () => from.feed({ kind: "noResponders", node: from.id }));
  }

  #hasSubscribers(from: SimNode): boolean {
    return [...this.#present.values()].some(
      (other) =>
        other !== from && other.isSubscribed && this.network.seesSubscriber(from, other, other.place),
    );
  }

  ready(node: SimNode): void {
    for (let count = 0; count < this.plan.processes; count += 1) node.spawn();
    node.feed({ kind: "watching", scope: DEFAULT_SCOPE, names: true, groups: true });
  }

  ended(node: SimNode): void {
    this.tell(node.place, "ended", `${node.id} ends`);
    if (this.#present.get(node.place) === node) this.#present.delete(node.place);
    for (const pid of node.pids) {
      if (node.processes.get(pid) === undefined)
        node.processes.set(pid, { kind: "nodeDown", node: node.id, cause: "disconnected" });
    }
  }

  resolve(node: SimNode, effect: Extract<NodeEffect, { kind: "resolve" }>): void {
    const { resolver, resolverMs } = this.plan;
    const draw = fraction(this.#userRandom);
    const decided =
      this.#hooks.resolver?.(effect.details) ?? simulateResolver(resolver, effect.details, draw);
    this.mark(`clash shown to a resolver that is ${resolver}`);
    const winner = decided?.kind === "keep" ? decided.winner : decided?.kind === "none" ? "none" : undefined;
    this.resolverCalls.push({ node, clash: effect.details, atMs: this.nowMs, winner });
    if (decided === undefined) return;
    const [least, most] = resolverMs;
    this.clock.after(least + fraction(this.#userRandom) * (most - least), () =>
      node.feed({ kind: "resolved", scope: effect.details.scope, clash: effect.clash, outcome: decided }),
    );
  }

  /** Whether anything of these kinds could be felt by these places in this time. */
  wasDisturbed(fromMs: number, untilMs: number, places?: readonly number[]): boolean {
    return this.disturbances.some(
      (each) =>
        each.fromMs <= untilMs &&
        each.untilMs >= fromMs &&
        (each.places === undefined ||
          places === undefined ||
          each.places.some((place) => places.includes(place))),
    );
  }

  /** Starts a node there, in place of one that still runs. */
  start(place: number, name = `n${place}`): SimNode {
    const former = this.#present.get(place);
    former?.kill();
    this.#incarnations += 1;
    const draw = this.random.fork(`incarnation:${place}:${this.#incarnations}`);
    const wallMs = this.clock.now().wallMs + this.#incarnations;
    const id = makeNodeId(name, makeIncarnation(wallMs, [draw.u32(), draw.u32()]));
    const times: FailureDetection = {
      ...DEFAULT_TIMES,
      arbiterTimeoutMs: ARBITER_TIMEOUT_MS,
      probeEveryMs: this.plan.probeEveryMs,
      ...this.#hooks.times,
    };
    const node = new SimNode(this, id, place, times);
    this.#present.set(place, node);
    this.#byId.set(id, node);
    this.allNodes.push(node);
    node.feed({
      kind: "start",
      serverId: node.serverId,
      replaces: true,
      hasSubscribers: this.#hasSubscribers(node),
    });
    return node;
  }
}

/** Bound once: they are called at each step. */
function hooksOf<K extends keyof Invariant>(invariants: readonly Invariant[], kind: K): readonly Hook<K>[] {
  return invariants.flatMap((invariant) => {
    const hook = invariant[kind];
    return hook === undefined ? [] : [hook.bind(invariant) as Hook<K>];
  });
}
