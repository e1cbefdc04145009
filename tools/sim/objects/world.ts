import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import { CuttableLeases } from "../../../src/testing/memory-leases.ts";
import { type NodeInstance, SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { NO_THROW_RULE } from "../run.ts";
import { TraceHash } from "../trace-hash.ts";
import { Violation } from "../violation.ts";
import type { RunContext } from "./context.ts";
import { defineList, LIST, type ListType } from "./definition.ts";
import { Hangs } from "./hangs.ts";
import { ObjectHistory } from "./history.ts";
import { Holders } from "./holders.ts";
import { isGentle, keysOf, type ObjectPlan } from "./plan.ts";
import { CIRCLES, ON_TIME, ONCE, SMOOTH } from "./rules.ts";
import { Singletons } from "./singletons.ts";
import { FarObjects } from "./store.ts";
import { Waits } from "./waits.ts";

const LEASE_SERVERS = 3;
/** The rate by which leases allow clocks to differ. */
const CLOCK_BOUND = 0.01;
const LIVELOCK_EVENTS = 1_500_000;
/** Until nodes that have begun know each other, and until leases of dead ones have run out. */
const BEGUN_MS = 3_000;
const CALM_AFTER_MS = 20_000;
const CIRCLE_MS = 1_000;
/** Besides the work of calls that came before it, an alarm may be held up for so long. */
const LATE_MS = 3_000;

/** The nodes of one plan, what they share, and what was seen of them. */
export class ObjectWorld implements RunContext {
  readonly nodes: SimulatedCluster;
  readonly plan: ObjectPlan;
  readonly history: ObjectHistory;
  readonly store: FarObjects;
  readonly leases: CuttableLeases;
  readonly trace = new TraceHash();
  readonly marks = new Set<string>();
  readonly hangs: Hangs = new Hangs(this);
  readonly holders: Holders = new Holders(this);
  readonly singletons: Singletons | undefined;
  readonly isGentle: boolean;
  readonly hasSoundClocks: boolean;
  violation: Violation | undefined;
  readonly #waits = new Waits();
  readonly #deployments = new Map<number, number>();
  readonly #hostedAtMs = new Map<NodeInstance, number>();
  readonly #hasTrueClocks: boolean;
  #disturbances = 0;
  #calmFromMs = BEGUN_MS;

  constructor(plan: ObjectPlan, tell: Tracer | undefined) {
    this.plan = plan;
    const line =
      tell &&
      ((who: string, what: string, kind: string) => {
        const place = /^n\d+$/.test(who) ? Number(who.slice(1)) : -1;
        const about = what.match(/\b(?:[a-fh-j]|g\d+)(?::\d+)?\b/g) ?? [];
        tell({ atMs: this.nodes.nowMs, place, kind, text: what, about });
      });
    this.nodes = new SimulatedCluster({
      seed: plan.seed,
      delayMs: plan.delayMs,
      turnMs: [0, 0],
      onLog: line,
      afterEvent: () => this.#look(),
    });
    const clocks = plan.faults.filter((fault) => fault.kind === "clock");
    this.isGentle = isGentle(plan);
    this.singletons = plan.singleton && new Singletons(this, plan.singleton);
    this.hasSoundClocks = clocks.every(({ rate }) => Math.abs(rate - 1) < CLOCK_BOUND);
    this.#hasTrueClocks = clocks.length === 0;
    this.history = new ObjectHistory(plan.variant === "strict" && this.hasSoundClocks, (...why) =>
      this.fail(...why),
    );
    const { clock, random } = this.nodes;
    this.store = new FarObjects(clock, random.fork("store"), (what) =>
      this.marks.add(`a ${what} comes too late`),
    );
    if (plan.listsShards === true) this.store.listShards();
    const settings = { ...DEFAULT_LEASE_SETTINGS, serverStepMs: 0 };
    this.leases = new CuttableLeases(LEASE_SERVERS, settings, clock, random.fork("leases"));
  }

  fail(invariant: string, seen: string): Violation {
    this.violation ??= new Violation(invariant, seen, this.nodes.nowMs);
    return this.violation;
  }

  /** Something goes wrong from now on, until what it returns is called. */
  disturb(): () => void {
    this.#disturbances += 1;
    return () => {
      this.#disturbances -= 1;
      this.#calmFromMs = this.nodes.nowMs + CALM_AFTER_MS;
    };
  }

  async start(place: number): Promise<void> {
    const { operations, singleton, variant } = this.plan;
    const hasLeases =
      variant === "strict" || singleton?.strict === true || operations.some(({ kind }) => kind === "lock");
    const logger = this.hangs.loggerOf(`n${place}`);
    const options = { logger, limits: { singletonMs: 30_000 }, ...(hasLeases && { leases: this.leases }) };
    const member = this.nodes.start(`n${place}`, options);
    try {
      const node = await member.started;
      if (member.state !== "running") return;
      this.host(member, node, this.#deployments.get(place) ?? 0);
      this.#hostedAtMs.set(member, this.nodes.nowMs);
      this.singletons?.join(member);
    } catch (error) {
      this.see(member.name, `could not start: ${String(error)}`);
      // The network keeps it out: it tries again, as whoever looks after it would.
      if (member.state === "gone" && this.nodes.at(member.name) === undefined)
        this.nodes.clock.after(500, () => void this.startAgain(place));
    }
  }

  /** Sets up a node that has just joined. */
  protected host(member: NodeInstance, node: ClusterNode, deployment: number): void {
    const isStored = this.plan.variant !== "memory";
    node.host(this.#define(member), isStored ? { deployment, store: this.store } : { deployment });
  }

  startAgain(place: number): Promise<void> | undefined {
    return this.nodes.at(`n${place}`) === undefined ? this.start(place) : undefined;
  }

  /** The next node of that place is of a later deployment than all others. */
  deploy(place: number): void {
    this.#deployments.set(place, Math.max(0, ...this.#deployments.values()) + 1);
  }

  /** Whether the node has run objects for so long. */
  hasHosted(member: NodeInstance, forMs: number): boolean {
    return this.nodes.nowMs - (this.#hostedAtMs.get(member) ?? Number.POSITIVE_INFINITY) > forMs;
  }

  /** Everything seen goes into the fingerprint of the run. */
  see(who: string, what: string, kind: "seen" | "fault" = "seen"): void {
    this.trace.add(Math.round(this.nodes.nowMs * 1_000));
    this.trace.addText(who);
    this.trace.addText(what);
    this.nodes.tell(who, what, kind === "fault" ? "input" : "seen");
  }

  /** Whether nothing has gone wrong since then, nor for a while before. */
  #isCalmSince(atMs: number): boolean {
    return this.#disturbances === 0 && atMs >= this.#calmFromMs;
  }

  /** An alarm waits for the calls of its own object, and for those of others if its object asks any. */
  #allowedLateMs(text: string | undefined): number {
    const own = this.plan.operations.filter((each) =>
      keysOf(each).some((key) => text?.startsWith(`${key}:`)),
    );
    const ahead = own.some(({ kind }) => kind === "ask") ? this.plan.operations : own;
    // Each may be made twice.
    return ahead.reduce((sum, each) => sum + (each.kind === "add" ? 2 * each.workMs : 0), LATE_MS);
  }

  #look(): void {
    if (this.violation !== undefined) throw this.violation;
    if (this.nodes.events > LIVELOCK_EVENTS) throw this.fail(NO_THROW_RULE, "it never comes to rest");
  }

  /** The node is started again at once. */
  #crash(member: NodeInstance): Promise<void> {
    if (member.state === "running" && this.nodes.nowMs < this.plan.restAtMs) {
      this.disturb()();
      void this.start(Number(member.name.slice(1)));
      return new Promise(() => undefined);
    }
    return Promise.resolve();
  }

  async #callFromOnStop(member: NodeInstance, call: Promise<unknown>): Promise<void> {
    try {
      await call;
      this.marks.add("onStop calls another object");
    } catch (error) {
      if (this.isGentle) this.fail(SMOOTH, `a call from onStop on ${member.name}: ${String(error)}`);
    }
  }

  #define(member: NodeInstance): ListType {
    const { faults, idleMs, onStopCalls, variant } = this.plan;
    return defineList(LIST, {
      strict: variant === "strict",
      // Without a store nothing is left of what is put away.
      idleMs: variant === "memory" ? Number.POSITIVE_INFINITY : idleMs,
      hasOnStart: faults.some((fault) => fault.kind === "hang" && fault.callback === "onStart"),
      sleep: (ms, signal) => pause(member.clock, ms, signal),
      enter: (callback, key) => this.hangs.enter(member, callback, String(key)),
      crash: () => this.#crash(member),
      onBegin: (text, token) => {
        if (member.state === "gone") return;
        this.see(member.name, `begins ${text}`);
        if (this.history.begins(text, token) > 1) this.marks.add("a named call begins again");
      },
      onAsk: (by, asked) => {
        const { end, wait } = this.#waits.begin(by, asked, this.nodes.nowMs);
        // One that comes back to its beginning is refused by then.
        this.nodes.clock.after(CIRCLE_MS / 5, () => {
          if (this.#waits.circleOf(wait) !== undefined) this.marks.add("a circle with two beginnings");
        });
        this.nodes.clock.after(CIRCLE_MS, () => {
          const circle = this.#waits.circleOf(wait) ?? [];
          const isOld = circle.every(({ sinceMs }) => sinceMs <= wait.sinceMs);
          if (circle.length > 0 && isOld && this.#isCalmSince(wait.sinceMs))
            this.fail(
              CIRCLES,
              `after ${CIRCLE_MS} ms there still wait ${circle.map(({ by }) => by).join(", ")}`,
            );
        });
        return end;
      },
      onAlarm: (text, lateMs, isRetry) => {
        if (text === undefined) this.fail(ONCE, "an alarm rings that was not set");
        this.marks.add("an alarm rings");
        this.see(member.name, `is woken for ${text}, ${lateMs} ms late`);
        const isLate =
          !isRetry && lateMs > this.#allowedLateMs(text) && this.#isCalmSince(this.nodes.nowMs - lateMs);
        if (this.#hasTrueClocks && (lateMs < 0 || isLate))
          this.fail(ON_TIME, `${text} rings ${lateMs} ms late`);
      },
      onStop: onStopCalls === true ? (other) => this.#callFromOnStop(member, other.postpone(0)) : undefined,
      mark: (mark) => this.marks.add(mark),
    });
  }
}
