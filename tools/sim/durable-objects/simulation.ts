import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import type { NodeOptions } from "../../../src/node/options.ts";
import { CuttableLeases } from "../../../src/testing/memory-leases.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { InvariantViolation } from "../checking/violation.ts";
import { FullNodeCluster } from "../cluster/full-node-cluster.ts";
import { TraceHash } from "../determinism/trace-hash.ts";
import { INVARIANT_NO_UNCAUGHT_EXCEPTIONS } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { CallbackHangInjector } from "./callback-hangs.ts";
import { ObjectCallHistory } from "./history.ts";
import {
  INVARIANT_ALARMS_FIRE_ON_TIME,
  INVARIANT_AT_MOST_ONCE_EXECUTION,
  INVARIANT_DEADLOCKS_ARE_DETECTED,
  INVARIANT_STOP_HOOK_CALLS_SUCCEED,
  INVARIANT_ZERO_DOWNTIME_RESTART,
} from "./invariants.ts";
import { hasOnlyGracefulFaults, type ObjectTestPlan, objectKeysUsedBy } from "./plan.ts";
import type { ObjectSimulationContext } from "./simulation-context.ts";
import { MutualExclusionChecker } from "./single-holder-checker.ts";
import { ClusterSingletonChecker } from "./singleton-checker.ts";
import { defineTestObject, TEST_OBJECT_TYPE_NAME, type TestObjectDefinition } from "./test-object.ts";
import { UnreliableObjectStore } from "./unreliable-store.ts";
import { WaitForGraph } from "./wait-for-graph.ts";

const LEASE_SERVER_COUNT = 3;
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
const CALL_FROM_STOP_HOOK_DEADLINE_MS = 500;

/**
 * The simulated cluster of one object plan: its nodes, their shared store and lease servers, and the recorded
 * observations.
 */
export class DurableObjectSimulation implements ObjectSimulationContext {
  readonly cluster: FullNodeCluster;
  readonly plan: ObjectTestPlan;
  readonly callHistory: ObjectCallHistory;
  readonly store: UnreliableObjectStore;
  readonly leaseServers: CuttableLeases;
  readonly traceHash = new TraceHash();
  readonly coveragePoints = new Set<string>();
  readonly hangInjector: CallbackHangInjector = new CallbackHangInjector(this);
  readonly mutualExclusionChecker: MutualExclusionChecker = new MutualExclusionChecker(this);
  readonly singletonChecker: ClusterSingletonChecker | undefined;
  readonly hasOnlyGracefulFaults: boolean;
  readonly isClockDriftWithinBound: boolean;
  firstInvariantViolation: InvariantViolation | undefined;
  readonly #waitForGraph = new WaitForGraph();
  readonly #appVersionByNode = new Map<number, number>();
  readonly #readyAtMsByNode = new Map<NodeInstance, number>();
  readonly #hasNoClockFaults: boolean;
  #activeFaultCount = 0;
  #faultFreeSinceMs = STARTUP_PERIOD_MS;

  constructor(plan: ObjectTestPlan, tracer: TraceLineListener | undefined, bytesPerSecond?: number) {
    this.plan = plan;
    const onLogLine =
      tracer &&
      ((source: string, what: string, kind: string) => {
        const diagramColumnIndex = /^n\d+$/.test(source) ? Number(source.slice(1)) : -1;
        const mentionedNamesAndIds = what.match(/\b(?:[a-fh-j]|g\d+)(?::\d+)?\b/g) ?? [];
        tracer({ atMs: this.cluster.nowMs, diagramColumnIndex, kind, text: what, mentionedNamesAndIds });
      });
    this.cluster = new FullNodeCluster({
      seed: plan.seed,
      delayMs: plan.delayMs,
      turnMs: [0, 0],
      bytesPerSecond,
      onLog: onLogLine,
      afterEvent: () => this.#throwIfFailed(),
    });
    const clocks = plan.faults.filter((fault) => fault.kind === "clock");
    this.hasOnlyGracefulFaults = hasOnlyGracefulFaults(plan);
    this.singletonChecker = plan.singleton && new ClusterSingletonChecker(this, plan.singleton);
    this.isClockDriftWithinBound = clocks.every(({ rate }) => Math.abs(rate - 1) < MAX_CLOCK_DRIFT);
    this.#hasNoClockFaults = clocks.length === 0;
    this.callHistory = new ObjectCallHistory(
      plan.variant === "strict" && this.isClockDriftWithinBound,
      (...why) => this.reportViolation(...why),
    );
    const { clock, random } = this.cluster;
    this.store = new UnreliableObjectStore(clock, random.fork("store"), (what) =>
      this.coveragePoints.add(`a ${what} is superseded`),
    );
    if (plan.listsShards === true) this.store.addDueShardsMethod();
    const settings = { ...DEFAULT_LEASE_SETTINGS, serverStepMs: 0 };
    this.leaseServers = new CuttableLeases(LEASE_SERVER_COUNT, settings, clock, random.fork("leases"));
  }

  reportViolation(invariant: string, seen: string): InvariantViolation {
    this.firstInvariantViolation ??= new InvariantViolation(invariant, seen, this.cluster.nowMs);
    return this.firstInvariantViolation;
  }

  /** Marks a fault as active until the returned function is called. */
  markFaultActive(): () => void {
    this.#activeFaultCount += 1;
    return () => {
      this.#activeFaultCount -= 1;
      this.#faultFreeSinceMs = this.cluster.nowMs + FAULT_RECOVERY_PERIOD_MS;
    };
  }

  async startNode(nodeIndex: number): Promise<void> {
    const { operations, singleton, variant } = this.plan;
    const hasLeases =
      variant === "strict" || singleton?.strict === true || operations.some(({ kind }) => kind === "lock");
    const options = {
      ...this.optionsOfNode(`n${nodeIndex}`),
      ...(hasLeases && { leases: this.leaseServers }),
    };
    const member = this.cluster.start(`n${nodeIndex}`, options);
    try {
      const node = await member.started;
      if (member.state !== "running") return;
      this.setUpNodeAfterJoining(member, node, this.#appVersionByNode.get(nodeIndex) ?? 0);
      this.#readyAtMsByNode.set(member, this.cluster.nowMs);
      this.singletonChecker?.joinElection(member);
    } catch (error) {
      this.recordEvent(member.name, `could not start: ${String(error)}`);
      // A network fault kept the node from joining. Restart it, as a process supervisor would.
      if (member.state === "gone" && this.cluster.at(member.name) === undefined)
        this.cluster.clock.after(500, () => void this.restartNodeIfDown(nodeIndex));
    }
  }

  protected optionsOfNode(name: string): Partial<NodeOptions> {
    return { logger: this.hangInjector.createLoggerForNode(name), limits: { singletonMs: 30_000 } };
  }

  /** Sets up a node that has just joined. */
  protected setUpNodeAfterJoining(member: NodeInstance, node: ClusterNode, deployment: number): void {
    const isStored = this.plan.variant !== "memory";
    node.host(
      this.#defineTestObjectForNode(member),
      isStored ? { deployment, store: this.store } : { deployment },
    );
  }

  restartNodeIfDown(nodeIndex: number): Promise<void> | undefined {
    return this.cluster.at(`n${nodeIndex}`) === undefined ? this.startNode(nodeIndex) : undefined;
  }

  /** Gives the next node started at this index a higher deployment number than all others. */
  bumpNodeAppVersion(nodeIndex: number): void {
    this.#appVersionByNode.set(nodeIndex, Math.max(0, ...this.#appVersionByNode.values()) + 1);
  }

  /** Whether the node has hosted objects for longer than `forMs`. */
  isNodeUpLongerThan(member: NodeInstance, forMs: number): boolean {
    return this.cluster.nowMs - (this.#readyAtMsByNode.get(member) ?? Number.POSITIVE_INFINITY) > forMs;
  }

  /** Records an event in the trace and in the run's determinism hash. */
  recordEvent(source: string, what: string, kind: "seen" | "fault" = "seen"): void {
    this.traceHash.addNumber(Math.round(this.cluster.nowMs * 1_000));
    this.traceHash.addText(source);
    this.traceHash.addText(what);
    this.cluster.tell(source, what, kind === "fault" ? "input" : "seen");
  }

  /** Whether no fault has been active since `atMs`, or shortly before it. */
  #isFaultFreeSince(atMs: number): boolean {
    return this.#activeFaultCount === 0 && atMs >= this.#faultFreeSinceMs;
  }

  /** An alarm queues behind the calls of its own object, and behind those of other objects if its object calls them. */
  #allowedAlarmDelayMs(text: string | undefined): number {
    const own = this.plan.operations.filter((each) =>
      objectKeysUsedBy(each).some((key) => text?.startsWith(`${key}:`)),
    );
    const ahead = own.some(({ kind }) => kind === "ask") ? this.plan.operations : own;
    // Each call may run twice.
    return ahead.reduce((sum, each) => sum + (each.kind === "add" ? 2 * each.workMs : 0), MAX_ALARM_DELAY_MS);
  }

  #throwIfFailed(): void {
    if (this.firstInvariantViolation !== undefined) throw this.firstInvariantViolation;
    if (this.cluster.events > MAX_EVENTS_PER_RUN)
      throw this.reportViolation(INVARIANT_NO_UNCAUGHT_EXCEPTIONS, "the run never becomes idle");
  }

  /** Crashes the node and restarts it immediately. */
  #crashNode(member: NodeInstance): Promise<void> {
    if (member.state === "running" && this.cluster.nowMs < this.plan.restAtMs) {
      this.markFaultActive()();
      void this.startNode(Number(member.name.slice(1)));
      return new Promise(() => undefined);
    }
    return Promise.resolve();
  }

  async #trackCallFromStopHook(member: NodeInstance, call: Promise<unknown>): Promise<void> {
    const beganMs = this.cluster.nowMs;
    const isLastHost = member.state === "leaving" && this.cluster.present.length === 1;
    try {
      await call;
      const tookMs = Math.round(this.cluster.nowMs - beganMs);
      if (
        isLastHost &&
        this.hasOnlyGracefulFaults &&
        this.#isFaultFreeSince(beganMs) &&
        tookMs > CALL_FROM_STOP_HOOK_DEADLINE_MS
      )
        this.reportViolation(
          INVARIANT_STOP_HOOK_CALLS_SUCCEED,
          `a call from onStop on ${member.name} took ${tookMs} ms`,
        );
      this.coveragePoints.add("onStop calls another object");
    } catch (error) {
      if (this.hasOnlyGracefulFaults)
        this.reportViolation(
          INVARIANT_ZERO_DOWNTIME_RESTART,
          `a call from onStop on ${member.name}: ${String(error)}`,
        );
    }
  }

  #defineTestObjectForNode(member: NodeInstance): TestObjectDefinition {
    const { faults, idleMs, onStopCalls, variant } = this.plan;
    return defineTestObject(TEST_OBJECT_TYPE_NAME, {
      isStronglyConsistent: variant === "strict",
      // Without a store, a deactivated object would lose its state.
      idleTimeoutMs: variant === "memory" ? Number.POSITIVE_INFINITY : idleMs,
      hasStartHook: faults.some((fault) => fault.kind === "hang" && fault.callback === "onStart"),
      sleep: (ms, signal) => pause(member.clock, ms, signal),
      hangIfFaultInjected: (callback, key) =>
        this.hangInjector.hangIfFaultInjected(member, callback, String(key)),
      crashNode: () => this.#crashNode(member),
      onEntryAppendStarted: (text, token) => {
        if (member.state === "gone") return;
        this.recordEvent(member.name, `begins ${text}`);
        if (this.callHistory.recordCallStarted(text, token) > 1)
          this.coveragePoints.add("a call with an id restarts");
      },
      onCallToOtherObject: (caller, callee) => {
        const { end, wait } = this.#waitForGraph.recordWait(caller, callee, this.cluster.nowMs);
        // A cycle within a single call chain has been rejected by then, so this one is formed by two chains.
        this.cluster.clock.after(DEADLOCK_DETECTION_DEADLINE_MS / 5, () => {
          if (this.#waitForGraph.findCycleContaining(wait) !== undefined)
            this.coveragePoints.add("two call chains form a cycle");
        });
        this.cluster.clock.after(DEADLOCK_DETECTION_DEADLINE_MS, () => {
          const cycle = this.#waitForGraph.findCycleContaining(wait) ?? [];
          const isOld = cycle.every(({ waitingSinceMs }) => waitingSinceMs <= wait.waitingSinceMs);
          if (cycle.length > 0 && isOld && this.#isFaultFreeSince(wait.waitingSinceMs))
            this.reportViolation(
              INVARIANT_DEADLOCKS_ARE_DETECTED,
              `after ${DEADLOCK_DETECTION_DEADLINE_MS} ms these still wait: ${cycle.map(({ caller }) => caller).join(", ")}`,
            );
        });
        return end;
      },
      onAlarm: (text, lateMs, isRetry) => {
        if (text === undefined)
          this.reportViolation(INVARIANT_AT_MOST_ONCE_EXECUTION, "an alarm fired that was never set");
        this.coveragePoints.add("an alarm fires");
        this.recordEvent(member.name, `is woken for ${text}, ${lateMs} ms late`);
        const isLate =
          !isRetry &&
          lateMs > this.#allowedAlarmDelayMs(text) &&
          this.#isFaultFreeSince(this.cluster.nowMs - lateMs);
        if (this.#hasNoClockFaults && (lateMs < 0 || isLate))
          this.reportViolation(INVARIANT_ALARMS_FIRE_ON_TIME, `${text} fired ${lateMs} ms late`);
      },
      callOtherObjectOnStop:
        onStopCalls === true ? (other) => this.#trackCallFromStopHook(member, other.postpone(0)) : undefined,
      recordCoverage: (point) => this.coveragePoints.add(point),
    });
  }
}
