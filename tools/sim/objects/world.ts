import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import { CuttableLeases } from "../../../src/testing/memory-leases.ts";
import { type NodeInstance, SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { INVARIANT_STATE_MACHINES_NEVER_THROW } from "../run.ts";
import { TraceHash } from "../trace-hash.ts";
import { InvariantViolation } from "../violation.ts";
import { CallbackHangInjector } from "./callback-hangs.ts";
import { ObjectCallHistory } from "./history.ts";
import {
  INVARIANT_ACTOR_ALARMS_FIRE_ON_TIME,
  INVARIANT_CALLS_FROM_ACTOR_STOP_HOOK_ARE_SERVED,
  INVARIANT_DEADLOCKING_ACTOR_CALLS_ARE_REJECTED,
  INVARIANT_NO_ACTOR_CALL_OR_ALARM_RUNS_TWICE,
  INVARIANT_NO_CALL_FAILS_DURING_GRACEFUL_RESTART,
} from "./invariants.ts";
import { defineListActor, type ListActorType, TEST_DURABLE_OBJECT_TYPE_NAME } from "./list-object.ts";
import { hasOnlyGracefulFaults, type ObjectTestPlan, objectKeysOf } from "./plan.ts";
import type { ObjectRunContext } from "./run-context.ts";
import { MutualExclusionChecker } from "./single-holder-checker.ts";
import { ClusterSingletonChecker } from "./singleton-checker.ts";
import { UnreliableObjectStore } from "./unreliable-store.ts";
import { WaitForGraph } from "./wait-for-graph.ts";

const LEASE_SERVERS = 3;
/** The clock drift that leases tolerate, as a fraction. */
const MAX_CLOCK_DRIFT = 0.01;
const MAX_EVENTS_PER_RUN = 1_500_000;
/** Time until newly started nodes know each other, and time until the leases of dead nodes have expired. */
const STARTUP_PERIOD_MS = 3_000;
const FAULT_RECOVERY_PERIOD_MS = 20_000;
const DEADLOCK_DETECTION_DEADLINE_MS = 1_000;
/** How late an alarm may fire, in addition to the time taken by calls queued before it. */
const MAX_ALARM_DELAY_MS = 3_000;
/** How long the last host may take for a call from `onStop`. A call that it refuses at first is served after a second. */
const MAX_STOP_HOOK_CALL_DURATION_MS = 500;

/**
 * The simulated cluster of one object plan: its nodes, their shared store and lease servers, and the recorded
 * observations.
 */
export class DurableObjectSimulation implements ObjectRunContext {
  readonly nodes: SimulatedCluster;
  readonly plan: ObjectTestPlan;
  readonly history: ObjectCallHistory;
  readonly store: UnreliableObjectStore;
  readonly leases: CuttableLeases;
  readonly trace = new TraceHash();
  readonly coverage = new Set<string>();
  readonly hangInjector: CallbackHangInjector = new CallbackHangInjector(this);
  readonly mutualExclusionChecker: MutualExclusionChecker = new MutualExclusionChecker(this);
  readonly singletonChecker: ClusterSingletonChecker | undefined;
  readonly hasOnlyGracefulFaults: boolean;
  readonly isClockDriftWithinBound: boolean;
  violation: InvariantViolation | undefined;
  readonly #waitForGraph = new WaitForGraph();
  readonly #deployedVersionByNode = new Map<number, number>();
  readonly #hostingStartTimesMs = new Map<NodeInstance, number>();
  readonly #hasExactClocks: boolean;
  #activeFaultCount = 0;
  #faultFreeFromMs = STARTUP_PERIOD_MS;

  constructor(plan: ObjectTestPlan, tracer: Tracer | undefined, bytesPerSecond?: number) {
    this.plan = plan;
    const onLogLine =
      tracer &&
      ((source: string, what: string, kind: string) => {
        const laneIndex = /^n\d+$/.test(source) ? Number(source.slice(1)) : -1;
        const about = what.match(/\b(?:[a-fh-j]|g\d+)(?::\d+)?\b/g) ?? [];
        tracer({ atMs: this.nodes.nowMs, laneIndex, kind, text: what, about });
      });
    this.nodes = new SimulatedCluster({
      seed: plan.seed,
      delayMs: plan.delayMs,
      turnMs: [0, 0],
      bytesPerSecond,
      onLog: onLogLine,
      afterEvent: () => this.#abortIfFailed(),
    });
    const clocks = plan.faults.filter((fault) => fault.kind === "clock");
    this.hasOnlyGracefulFaults = hasOnlyGracefulFaults(plan);
    this.singletonChecker = plan.singleton && new ClusterSingletonChecker(this, plan.singleton);
    this.isClockDriftWithinBound = clocks.every(({ rate }) => Math.abs(rate - 1) < MAX_CLOCK_DRIFT);
    this.#hasExactClocks = clocks.length === 0;
    this.history = new ObjectCallHistory(
      plan.variant === "strict" && this.isClockDriftWithinBound,
      (...why) => this.fail(...why),
    );
    const { clock, random } = this.nodes;
    this.store = new UnreliableObjectStore(clock, random.fork("store"), (what) =>
      this.coverage.add(`a ${what} is superseded`),
    );
    if (plan.listsShards === true) this.store.enableDueAlarmQueryByShard();
    const settings = { ...DEFAULT_LEASE_SETTINGS, serverStepMs: 0 };
    this.leases = new CuttableLeases(LEASE_SERVERS, settings, clock, random.fork("leases"));
  }

  fail(invariant: string, seen: string): InvariantViolation {
    this.violation ??= new InvariantViolation(invariant, seen, this.nodes.nowMs);
    return this.violation;
  }

  /** Marks a fault as active until the returned function is called. */
  beginFault(): () => void {
    this.#activeFaultCount += 1;
    return () => {
      this.#activeFaultCount -= 1;
      this.#faultFreeFromMs = this.nodes.nowMs + FAULT_RECOVERY_PERIOD_MS;
    };
  }

  async start(nodeIndex: number): Promise<void> {
    const { operations, singleton, variant } = this.plan;
    const hasLeases =
      variant === "strict" || singleton?.strict === true || operations.some(({ kind }) => kind === "lock");
    const logger = this.hangInjector.loggerOf(`n${nodeIndex}`);
    const options = { logger, limits: { singletonMs: 30_000 }, ...(hasLeases && { leases: this.leases }) };
    const member = this.nodes.start(`n${nodeIndex}`, options);
    try {
      const node = await member.started;
      if (member.state !== "running") return;
      this.host(member, node, this.#deployedVersionByNode.get(nodeIndex) ?? 0);
      this.#hostingStartTimesMs.set(member, this.nodes.nowMs);
      this.singletonChecker?.join(member);
    } catch (error) {
      this.recordEvent(member.name, `could not start: ${String(error)}`);
      // A network fault kept the node from joining. Restart it, as a process supervisor would.
      if (member.state === "gone" && this.nodes.at(member.name) === undefined)
        this.nodes.clock.after(500, () => void this.restartIfDown(nodeIndex));
    }
  }

  /** Sets up a node that has just joined. */
  protected host(member: NodeInstance, node: ClusterNode, deployment: number): void {
    const isStored = this.plan.variant !== "memory";
    node.host(
      this.#defineListActorType(member),
      isStored ? { deployment, store: this.store } : { deployment },
    );
  }

  restartIfDown(nodeIndex: number): Promise<void> | undefined {
    return this.nodes.at(`n${nodeIndex}`) === undefined ? this.start(nodeIndex) : undefined;
  }

  /** Gives the next node started at this index a higher deployment number than all others. */
  deployNewVersionToNode(nodeIndex: number): void {
    this.#deployedVersionByNode.set(nodeIndex, Math.max(0, ...this.#deployedVersionByNode.values()) + 1);
  }

  /** Whether the node has hosted objects for longer than `forMs`. */
  hasHostedObjectsFor(member: NodeInstance, forMs: number): boolean {
    return this.nodes.nowMs - (this.#hostingStartTimesMs.get(member) ?? Number.POSITIVE_INFINITY) > forMs;
  }

  /** Records an event in the trace and in the run's determinism hash. */
  recordEvent(source: string, what: string, kind: "seen" | "fault" = "seen"): void {
    this.trace.add(Math.round(this.nodes.nowMs * 1_000));
    this.trace.addText(source);
    this.trace.addText(what);
    this.nodes.tell(source, what, kind === "fault" ? "input" : "seen");
  }

  /** Whether no fault has been active since `atMs`, or shortly before it. */
  #isFaultFreeSince(atMs: number): boolean {
    return this.#activeFaultCount === 0 && atMs >= this.#faultFreeFromMs;
  }

  /** An alarm queues behind the calls of its own object, and behind those of other objects if its object calls them. */
  #allowedAlarmDelayMs(text: string | undefined): number {
    const own = this.plan.operations.filter((each) =>
      objectKeysOf(each).some((key) => text?.startsWith(`${key}:`)),
    );
    const ahead = own.some(({ kind }) => kind === "ask") ? this.plan.operations : own;
    // Each call may run twice.
    return ahead.reduce((sum, each) => sum + (each.kind === "add" ? 2 * each.workMs : 0), MAX_ALARM_DELAY_MS);
  }

  #abortIfFailed(): void {
    if (this.violation !== undefined) throw this.violation;
    if (this.nodes.events > MAX_EVENTS_PER_RUN)
      throw this.fail(INVARIANT_STATE_MACHINES_NEVER_THROW, "the run never becomes idle");
  }

  /** Crashes the node and restarts it immediately. */
  #crashNode(member: NodeInstance): Promise<void> {
    if (member.state === "running" && this.nodes.nowMs < this.plan.restAtMs) {
      this.beginFault()();
      void this.start(Number(member.name.slice(1)));
      return new Promise(() => undefined);
    }
    return Promise.resolve();
  }

  async #trackCallFromStopHook(member: NodeInstance, call: Promise<unknown>): Promise<void> {
    const beganMs = this.nodes.nowMs;
    const isLastHost = member.state === "leaving" && this.nodes.present.length === 1;
    try {
      await call;
      const tookMs = Math.round(this.nodes.nowMs - beganMs);
      if (
        isLastHost &&
        this.hasOnlyGracefulFaults &&
        this.#isFaultFreeSince(beganMs) &&
        tookMs > MAX_STOP_HOOK_CALL_DURATION_MS
      )
        this.fail(
          INVARIANT_CALLS_FROM_ACTOR_STOP_HOOK_ARE_SERVED,
          `a call from onStop on ${member.name} took ${tookMs} ms`,
        );
      this.coverage.add("onStop calls another object");
    } catch (error) {
      if (this.hasOnlyGracefulFaults)
        this.fail(
          INVARIANT_NO_CALL_FAILS_DURING_GRACEFUL_RESTART,
          `a call from onStop on ${member.name}: ${String(error)}`,
        );
    }
  }

  #defineListActorType(member: NodeInstance): ListActorType {
    const { faults, idleMs, onStopCalls, variant } = this.plan;
    return defineListActor(TEST_DURABLE_OBJECT_TYPE_NAME, {
      strict: variant === "strict",
      // Without a store, a deactivated object would lose its state.
      idleMs: variant === "memory" ? Number.POSITIVE_INFINITY : idleMs,
      hasOnStart: faults.some((fault) => fault.kind === "hang" && fault.callback === "onStart"),
      sleep: (ms, signal) => pause(member.clock, ms, signal),
      maybeHang: (callback, key) => this.hangInjector.maybeHang(member, callback, String(key)),
      crashNode: () => this.#crashNode(member),
      onBegin: (text, token) => {
        if (member.state === "gone") return;
        this.recordEvent(member.name, `begins ${text}`);
        if (this.history.recordCallExecutionStart(text, token) > 1)
          this.coverage.add("a call with an id restarts");
      },
      onNestedCall: (caller, callee) => {
        const { end, wait } = this.#waitForGraph.recordWait(caller, callee, this.nodes.nowMs);
        // A cycle within a single call chain has been rejected by then, so this one is formed by two chains.
        this.nodes.clock.after(DEADLOCK_DETECTION_DEADLINE_MS / 5, () => {
          if (this.#waitForGraph.cycleOf(wait) !== undefined)
            this.coverage.add("two call chains form a cycle");
        });
        this.nodes.clock.after(DEADLOCK_DETECTION_DEADLINE_MS, () => {
          const cycle = this.#waitForGraph.cycleOf(wait) ?? [];
          const isOld = cycle.every(({ sinceMs }) => sinceMs <= wait.sinceMs);
          if (cycle.length > 0 && isOld && this.#isFaultFreeSince(wait.sinceMs))
            this.fail(
              INVARIANT_DEADLOCKING_ACTOR_CALLS_ARE_REJECTED,
              `after ${DEADLOCK_DETECTION_DEADLINE_MS} ms these still wait: ${cycle.map(({ caller }) => caller).join(", ")}`,
            );
        });
        return end;
      },
      onAlarm: (text, lateMs, isRetry) => {
        if (text === undefined)
          this.fail(INVARIANT_NO_ACTOR_CALL_OR_ALARM_RUNS_TWICE, "an alarm fired that was never set");
        this.coverage.add("an alarm fires");
        this.recordEvent(member.name, `is woken for ${text}, ${lateMs} ms late`);
        const isLate =
          !isRetry &&
          lateMs > this.#allowedAlarmDelayMs(text) &&
          this.#isFaultFreeSince(this.nodes.nowMs - lateMs);
        if (this.#hasExactClocks && (lateMs < 0 || isLate))
          this.fail(INVARIANT_ACTOR_ALARMS_FIRE_ON_TIME, `${text} fired ${lateMs} ms late`);
      },
      onStop:
        onStopCalls === true ? (other) => this.#trackCallFromStopHook(member, other.postpone(0)) : undefined,
      recordCoverage: (point) => this.coverage.add(point),
    });
  }
}
