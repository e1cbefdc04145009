import { CallCircleError, CallFailedError, TimeoutError } from "../../../../src/kernel/errors/errors.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import { isLostCall } from "../../../../src/runtime/calls/lost-calls.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import type { PlannedFault } from "../../plans/plan-faults.ts";
import { FAULTS_THAT_LOSE_FRAMES } from "../plans/generate-losses.ts";
import type { PromiseTracker } from "../promise-tracker.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { HandlerConcurrencyChecker } from "./handler-concurrency.ts";
import type { MessageDeliveryChecker } from "./message-delivery.ts";

type PlannedCallWithTimeout = Extract<PlannedOperation, { kind: "ask" }>;

/** The part of `TestAppRunner` that the call checks need. */
interface CallCheckerDependencies {
  readonly promiseTracker: PromiseTracker;
  readonly deliveryChecker: MessageDeliveryChecker;
  appAtNodeIndex(nodeIndex: number): TestApp | undefined;
  isProcessRunning(pid: Pid): boolean;
  processExitTimeMs(pid: Pid): number | undefined;
  readonly concurrencyChecker: HandlerConcurrencyChecker;
  nodeDrainTimeRange(
    member: NodeInstance,
  ): { readonly begunMs: number; readonly endedMs: number } | undefined;
}

interface TrackedCall {
  readonly plannedCall: PlannedCallWithTimeout;
  readonly caller: NodeInstance;
  readonly callee: Pid;
  /** The calling process was running several handlers when it made the call. */
  readonly wasCallerHandlingSeveralMessages: boolean;
  readonly calledAtMs: number;
  /** When the caller got the result or the error. */
  settledAtMs: number | undefined;
  /** The call timed out or was aborted. */
  isCancelled: boolean;
  /** The error code, if the call failed without being cancelled. */
  errorCode: string | undefined;
  hasHandlerStarted: boolean;
}

/** The request message of a call that may time out or be aborted. */
interface MessageWithCallIndex {
  readonly index: number;
}

/** Without faults, a handler starts within this time, even behind queued messages. */
const HANDLER_START_DEADLINE_MS = 2_000;

/** A handler that runs at least this long counts as blocking other calls. */
const SLOW_HANDLER_MIN_DURATION_MS = 1_000;

/** Time after a fault for two nodes to reconnect and send all their queued messages. */
const FAULT_RECOVERY_PERIOD_MS = 8_000;

const MAX_CANCELLATION_DELAY_MS = 3_000;
/** The longest heartbeat interval of any simulated node. */
const MAX_HEARTBEAT_INTERVAL_MS = 1_500;

/**
 * Makes calls with a timeout or an abort signal, and checks that a cancelled call never starts its handler. Also covers
 * replies that are too large for the bus.
 */
export class CallTimeoutChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: CallCheckerDependencies;
  readonly #trackedCalls: TrackedCall[] = [];
  /** The start times of each process's call handlers. */
  readonly #handlerStartTimesMs = new Map<Pid, number[]>();

  constructor(record: SimulationRecorder, programs: CallCheckerDependencies) {
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  startCallWithTimeout(
    { node, simulatedNode, processes }: TestApp,
    plannedCall: PlannedCallWithTimeout,
  ): void {
    const from = processes[plannedCall.process];
    const callee = this.#testApps.appAtNodeIndex(plannedCall.to.owner)?.processes[plannedCall.to.process]
      ?.pid;
    if (from === undefined || from.signal.aborted || callee === undefined) return;
    // A process with a concurrency of 1 would deadlock by calling itself.
    if (callee === from.pid && this.#testApps.concurrencyChecker.concurrencyLimitOf(callee) === 1) return;
    const { nowMs } = this.#runRecorder.cluster;
    const call: TrackedCall = {
      ...{
        plannedCall,
        caller: simulatedNode,
        callee,
        calledAtMs: nowMs,
        wasCallerHandlingSeveralMessages: this.#testApps.concurrencyChecker.runningHandlerCount(from.pid) > 1,
      },
      ...{ settledAtMs: undefined, isCancelled: false, errorCode: undefined, hasHandlerStarted: false },
    };
    const index = this.#trackedCalls.push(call) - 1;
    const { answerBytes, withinMs, by } = plannedCall;
    const controller = new AbortController();
    const abortReason = new TimeoutError("a program's patience", withinMs);
    if (by === "signal") simulatedNode.clock.after(withinMs, () => controller.abort(abortReason));
    const limits = by === "signal" ? { signal: controller.signal } : { timeoutMs: withinMs };
    const reply = node.call(callee, { index } satisfies MessageWithCallIndex, {
      ...limits,
      from: from.pid,
    });
    const outcome = reply.catch((error: unknown) => {
      if (!(error instanceof TimeoutError)) throw error;
      if (isLostCall(error)) this.#testApps.deliveryChecker.checkLostCall(node.id, callee, nowMs);
      call.isCancelled = true;
      this.#runRecorder.recordCoverage(`a call is abandoned, by ${by}`);
    });
    this.#testApps.promiseTracker.trackPromise(
      simulatedNode,
      `ask ${index}`,
      outcome.finally(() => {
        call.settledAtMs = this.#runRecorder.cluster.nowMs;
        if (by === "time" && call.isCancelled) this.#checkTimeoutFiredOnTime(index, call);
      }),
      {
        result: (value) => {
          if (!call.isCancelled && (typeof value !== "string" || value.length !== answerBytes))
            this.#runRecorder.reportViolation("a call returns its handler's result", `ask ${index}`);
        },
        error: (error) => {
          call.errorCode = error.code;
          this.#checkCallError(index, call, error);
        },
      },
    );
  }

  /** Handles a call on the callee's side. */
  async handleCall(callee: Pid, { index }: MessageWithCallIndex): Promise<string> {
    const record = this.#runRecorder;
    const call = this.#trackedCalls[index];
    if (call === undefined || call.callee !== callee) {
      record.reportViolation("messages arrive unchanged", `ask ${index} to ${callee}`);
      return "";
    }
    record.recordTraceEvent(callee, `begins ask ${index}`);
    if (call.hasHandlerStarted)
      record.reportViolation("messages from one sender arrive in order, once", `ask ${index} again`);
    call.hasHandlerStarted = true;
    const { nowMs } = record.cluster;
    this.#handlerStartTimesMs.set(callee, [...(this.#handlerStartTimesMs.get(callee) ?? []), nowMs]);
    if (
      call.settledAtMs !== undefined &&
      nowMs > call.settledAtMs + this.#maxCancellationDelayMs(call) &&
      !this.#mayCalleeHaveMissedCancellation(call, call.settledAtMs)
    )
      record.reportViolation(
        "an expired or cancelled call is not started",
        `ask ${index} was over at ${call.settledAtMs.toFixed(1)} ms; ${callee} begins at ${nowMs.toFixed(1)}`,
      );
    this.#testApps.concurrencyChecker.checkMessageLatency(
      callee,
      `ask ${index}`,
      call.caller,
      call.calledAtMs,
    );
    const { holdMs, answerBytes } = call.plannedCall;
    const owner = record.nodesById.get(nodeOfPid(callee));
    if (holdMs > 0) await new Promise<void>((resolve) => owner?.clock.after(holdMs, resolve));
    return "a".repeat(answerBytes);
  }

  /** Checks that pending calls to a node fail as soon as it is declared down, whatever their timeouts. */
  checkCallsToDeadNodeFail(caller: NodeInstance, node: NodeId): void {
    const waiting = this.#trackedCalls.filter(
      (call) => call.caller === caller && nodeOfPid(call.callee) === node && call.settledAtMs === undefined,
    );
    if (waiting.length > 1) this.#runRecorder.recordCoverage("several calls fail when a node goes down");
    caller.clock.after(1, () => {
      const stillPending = waiting.find(({ settledAtMs }) => settledAtMs === undefined);
      if (stillPending !== undefined)
        this.#runRecorder.reportViolation(
          "calls fail when the callee's node goes down",
          `one to ${stillPending.callee}, of ${caller.name}`,
        );
    });
  }

  checkAtEndOfRun(): void {
    const record = this.#runRecorder;
    for (const [index, call] of this.#trackedCalls.entries()) {
      this.#checkCallFailsOnCalleeExit(index, call);
      this.#checkAnsweredBeforeShutdown(index, call);
      const { plannedCall, calledAtMs, callee, caller, hasHandlerStarted, isCancelled } = call;
      if (
        !isCancelled ||
        plannedCall.withinMs < HANDLER_START_DEADLINE_MS ||
        !this.#testApps.isProcessRunning(callee)
      )
        continue;
      if (this.wasCalleeBusy(callee, calledAtMs, plannedCall.withinMs, call)) continue;
      const names = [caller.name, record.nodesById.get(nodeOfPid(callee))?.name ?? ""];
      if (
        record.wasAffectedByFault(
          calledAtMs - MAX_FAILURE_DETECTION_MS,
          calledAtMs + plannedCall.withinMs,
          names,
        )
      )
        continue;
      const rule = hasHandlerStarted
        ? "an unanswered call fails with its cause"
        : "a call starts before its timeout";
      record.reportViolation(rule, `ask ${index} to ${callee}`);
    }
  }

  /** True if other long calls occupied all handlers of the callee around the time of a call. */
  wasCalleeBusy(callee: Pid, atMs: number, withinMs: number, except?: TrackedCall): boolean {
    const others = this.#trackedCalls.filter(
      (other) =>
        other !== except &&
        other.callee === callee &&
        other.plannedCall.holdMs >= SLOW_HANDLER_MIN_DURATION_MS &&
        Math.abs(other.calledAtMs - atMs) <= HANDLER_START_DEADLINE_MS + withinMs,
    );
    return others.length >= this.#testApps.concurrencyChecker.concurrencyLimitOf(callee);
  }

  /** Checks that a call timed out on time. Allows for clocks that run up to 10% slow, and for paused nodes. */
  #checkTimeoutFiredOnTime(index: number, { plannedCall, calledAtMs, caller }: TrackedCall): void {
    const tookMs = this.#runRecorder.cluster.nowMs - calledAtMs;
    if (
      tookMs <= plannedCall.withinMs * 1.25 + 1 ||
      this.#runRecorder.wasAffectedByFault(calledAtMs, calledAtMs + tookMs, [caller.name])
    )
      return;
    this.#runRecorder.reportViolation(
      "a caller waits no longer than its timeout",
      `ask ${index}: ${tookMs.toFixed(1)} ms, not ${plannedCall.withinMs}`,
    );
  }

  /** Checks that a call fails when its callee exits, whether or not the handler has started. */
  #checkCallFailsOnCalleeExit(
    index: number,
    { plannedCall, calledAtMs, callee, caller, isCancelled }: TrackedCall,
  ): void {
    const endedAtMs = this.#testApps.processExitTimeMs(callee);
    const record = this.#runRecorder;
    if (
      endedAtMs === undefined ||
      endedAtMs < calledAtMs ||
      endedAtMs + HANDLER_START_DEADLINE_MS > calledAtMs + plannedCall.withinMs
    )
      return;
    if (this.#mayHaveBeenPartitioned(caller, callee, calledAtMs, endedAtMs + HANDLER_START_DEADLINE_MS))
      return;
    record.recordCoverage("a callee exits during a call");
    if (isCancelled) record.reportViolation("calls fail when the callee exits", `ask ${index} to ${callee}`);
  }

  /** Checks that a draining node answers the calls it has already received before it stops. */
  #checkAnsweredBeforeShutdown(index: number, { calledAtMs, callee, caller, errorCode }: TrackedCall): void {
    const record = this.#runRecorder;
    const member = record.nodesById.get(nodeOfPid(callee));
    const drain = member && this.#testApps.nodeDrainTimeRange(member);
    if (member === undefined || drain === undefined || this.#testApps.processExitTimeMs(callee) !== undefined)
      return;
    // The call may have arrived after the drain ended.
    if (calledAtMs + (caller === member ? 0 : this.#runRecorder.maxMessageDeliveryMs) >= drain.endedMs)
      return;
    if (this.#mayHaveBeenPartitioned(caller, callee, calledAtMs, drain.endedMs)) return;
    // This coverage point is too rare to require in 1,000 runs.
    record.recordCoverage("a node drains with a call pending");
    if (errorCode === "NO_SUCH_PROCESS" || errorCode === "NODE_DOWN")
      record.reportViolation(
        "a draining node answers pending calls",
        `ask ${index} to ${callee}: ${errorCode}`,
      );
  }

  /** True if a fault could have separated caller and callee in this period. On the same node, they can only be paused. */
  #mayHaveBeenPartitioned(caller: NodeInstance, callee: Pid, fromMs: number, untilMs: number): boolean {
    const record = this.#runRecorder;
    const other = record.nodesById.get(nodeOfPid(callee));
    if (other === undefined) return true;
    const sinceMs = other === caller ? fromMs : fromMs - FAULT_RECOVERY_PERIOD_MS;
    return record.wasAffectedByFault(sinceMs, untilMs, [caller.name, other.name]);
  }

  #checkCallError(index: number, call: TrackedCall, error: Error): void {
    if (error instanceof CallCircleError) this.#checkDeadlockWasReal(index, call);
    if (!(error instanceof CallFailedError)) return;
    const { plannedCall, hasHandlerStarted } = call;
    const { cluster, plan } = this.#runRecorder;
    // A node that starts widens the bus again, perhaps while this error is on its way.
    const narrowed = plan.faults.flatMap((fault) =>
      fault.kind === "narrow" && fault.atMs <= cluster.nowMs ? [fault.bytes] : [],
    );
    if (hasHandlerStarted && plannedCall.answerBytes >= Math.min(cluster.network.maxPayload, ...narrowed) / 2)
      this.#runRecorder.recordCoverage("an answer is too large for the bus");
    else
      this.#runRecorder.reportViolation(
        "a call fails only if its handler throws",
        `ask ${index}: ${error.message}`,
      );
  }

  /** Checks that a call cycle error is justified. There is no cycle once the callee has moved on to another message. */
  #checkDeadlockWasReal(
    index: number,
    { calledAtMs, callee, caller, wasCallerHandlingSeveralMessages }: TrackedCall,
  ): void {
    const record = this.#runRecorder;
    record.recordCoverage("a call is rejected as a cycle");
    if (wasCallerHandlingSeveralMessages)
      record.reportViolation("concurrent calls are not mistaken for a cycle", `ask ${index} to ${callee}`);
    // A bus outage may have delayed the error.
    if (this.#mayHaveBeenPartitioned(caller, callee, calledAtMs, record.cluster.nowMs)) return;
    const rejectedAtMs = record.cluster.nowMs - this.#runRecorder.maxMessageDeliveryMs;
    const movedOnAtMs = this.#handlerStartTimesMs
      .get(callee)
      ?.find((startedAtMs) => startedAtMs > calledAtMs && startedAtMs < rejectedAtMs);
    if (movedOnAtMs !== undefined)
      record.reportViolation(
        "a call cycle is reported only while the callee is blocked in it",
        `ask ${index} to ${callee}, which went on at ${movedOnAtMs.toFixed(1)} ms`,
      );
  }

  /** True if a fault may have delayed or dropped the call's cancellation. */
  #mayCalleeHaveMissedCancellation({ plannedCall, calledAtMs }: TrackedCall, settledAtMs: number): boolean {
    const { plan, maxNetworkDelayMs: networkMs } = this.#runRecorder;
    const isLostBetween = (fromMs: number, untilMs: number): boolean =>
      plan.faults.some(
        (fault) =>
          FAULTS_THAT_LOSE_FRAMES.has(fault.kind) &&
          fault.atMs <= untilMs + networkMs &&
          faultEndTimeMs(fault) >= fromMs - networkMs,
      );
    // Nodes that have just reconnected cannot compare their clocks until the next heartbeat.
    if (plannedCall.by === "time" && settledAtMs >= calledAtMs + plannedCall.withinMs)
      return isLostBetween(calledAtMs - MAX_HEARTBEAT_INTERVAL_MS, settledAtMs);
    return isLostBetween(settledAtMs - MAX_CANCELLATION_DELAY_MS, settledAtMs + MAX_CANCELLATION_DELAY_MS);
  }

  /** The longest time that the callee may need to notice that a call was cancelled. */
  #maxCancellationDelayMs({ plannedCall, isCancelled }: TrackedCall): number {
    // Only a cancelled call needs an allowance for clock drift. Other failures do not depend on a deadline.
    return this.#runRecorder.maxMessageDeliveryMs + (isCancelled ? 0.2 * plannedCall.withinMs : 0);
  }
}

function faultEndTimeMs(fault: PlannedFault): number {
  return fault.atMs + ("forMs" in fault ? fault.forMs : 0);
}

export function isTrackedCallMessage(message: unknown): message is MessageWithCallIndex {
  return typeof message === "object" && message !== null && "index" in message;
}
