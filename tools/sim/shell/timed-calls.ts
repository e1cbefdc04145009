import { CallCircleError, CallFailedError, TimeoutError } from "../../../src/kernel/errors.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { Fault, Operation } from "../plan.ts";
import { MAX_FAULT_DETECTION_TIME_MS } from "../time-bounds.ts";
import type { HandlerConcurrencyChecker } from "./handler-concurrency.ts";
import type { PromiseTracker } from "./promise-tracker.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulationRecord } from "./simulation-record.ts";

type CallOperation = Extract<Operation, { kind: "ask" }>;

/** The part of `SimulatedApplications` that the call checks need. */
interface CallCheckerDependencies {
  readonly promiseTracker: PromiseTracker;
  programAt(nodeIndex: number): SimulatedProgram | undefined;
  isRunning(pid: Pid): boolean;
  processExitTimeMs(pid: Pid): number | undefined;
  readonly concurrencyChecker: HandlerConcurrencyChecker;
  drainPeriodOf(member: NodeInstance): { readonly begunMs: number; readonly endedMs: number } | undefined;
}

interface CallWithTimeout {
  readonly operation: CallOperation;
  readonly caller: NodeInstance;
  readonly callee: Pid;
  /** The calling process was running several handlers when it made the call. */
  readonly callerRanConcurrently: boolean;
  readonly atMs: number;
  /** When the caller got the result or the error. */
  settledAtMs: number | undefined;
  /** The call timed out or was aborted. */
  isCancelled: boolean;
  /** The error code, if the call failed without being cancelled. */
  failure: string | undefined;
  hasStarted: boolean;
}

/** The request message of a call that may time out or be aborted. */
interface CallWithTimeoutRequest {
  readonly index: number;
}

/** Without faults, a handler starts within this time, even behind queued messages. */
const HANDLER_START_DEADLINE_MS = 2_000;

/** A handler that runs at least this long counts as blocking other calls. */
const LONG_HANDLER_THRESHOLD_MS = 1_000;

/** Time after a fault for two nodes to reconnect and send all their queued messages. */
const FAULT_RECOVERY_PERIOD_MS = 8_000;

/** The fault kinds that can lose messages. */
const LOSSY_FAULTS: ReadonlySet<Fault["kind"]> = new Set([
  "cut",
  "break",
  "deaf",
  "disconnect",
  "busRestart",
  "slowConsumer",
]);
const CALL_CANCELLATION_DELIVERY_DEADLINE_MS = 3_000;
/** The longest heartbeat interval of any simulated node. */
const MAX_HEARTBEAT_INTERVAL_MS = 1_500;

/**
 * Makes calls with a timeout or an abort signal, and checks that a cancelled call never starts its handler. Also covers
 * replies that are too large for the bus.
 */
export class CallTimeoutChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: CallCheckerDependencies;
  readonly #trackedCalls: CallWithTimeout[] = [];
  /** The start times of each process's call handlers. */
  readonly #handlerStartTimesMs = new Map<Pid, number[]>();

  constructor(record: SimulationRecord, programs: CallCheckerDependencies) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  call({ node, member, processes }: SimulatedProgram, operation: CallOperation): void {
    const from = processes[operation.process];
    const callee = this.#simulatedApplications.programAt(operation.to.owner)?.processes[operation.to.process]
      ?.pid;
    if (from === undefined || from.signal.aborted || callee === undefined) return;
    // A process with a concurrency of 1 would deadlock by calling itself.
    if (
      callee === from.pid &&
      this.#simulatedApplications.concurrencyChecker.concurrencyLimitOf(callee) === 1
    )
      return;
    const { nowMs } = this.#simulationRecord.world;
    const call: CallWithTimeout = {
      ...{
        operation,
        caller: member,
        callee,
        atMs: nowMs,
        callerRanConcurrently:
          this.#simulatedApplications.concurrencyChecker.runningHandlerCount(from.pid) > 1,
      },
      ...{ settledAtMs: undefined, isCancelled: false, failure: undefined, hasStarted: false },
    };
    const index = this.#trackedCalls.push(call) - 1;
    const { answerBytes, withinMs, by } = operation;
    const controller = new AbortController();
    const abortReason = new TimeoutError("a program's patience", withinMs);
    if (by === "signal") member.clock.after(withinMs, () => controller.abort(abortReason));
    const limits = by === "signal" ? { signal: controller.signal } : { timeoutMs: withinMs };
    const reply = node.call(callee, { index } satisfies CallWithTimeoutRequest, {
      ...limits,
      from: from.pid,
    });
    const outcome = reply.catch((error: unknown) => {
      if (!(error instanceof TimeoutError)) throw error;
      call.isCancelled = true;
      this.#simulationRecord.recordCoverage(`a call is abandoned, by ${by}`);
    });
    this.#simulatedApplications.promiseTracker.trackPromise(
      member,
      `ask ${index}`,
      outcome.finally(() => {
        call.settledAtMs = this.#simulationRecord.world.nowMs;
        if (by === "time" && call.isCancelled) this.#checkTimeoutFiredOnTime(index, call);
      }),
      {
        result: (value) => {
          if (!call.isCancelled && (typeof value !== "string" || value.length !== answerBytes))
            this.#simulationRecord.fail("a call returns its handler's result", `ask ${index}`);
        },
        error: (error) => {
          call.failure = error.code;
          this.#checkCallError(index, call, error);
        },
      },
    );
  }

  /** Handles a call on the callee's side. */
  async handleCall(callee: Pid, { index }: CallWithTimeoutRequest): Promise<string> {
    const record = this.#simulationRecord;
    const call = this.#trackedCalls[index];
    if (call === undefined || call.callee !== callee) {
      record.fail("messages arrive unchanged", `ask ${index} to ${callee}`);
      return "";
    }
    record.recordObservation(callee, `begins ask ${index}`);
    if (call.hasStarted) record.fail("messages from one sender arrive in order, once", `ask ${index} again`);
    call.hasStarted = true;
    const { nowMs } = record.world;
    this.#handlerStartTimesMs.set(callee, [...(this.#handlerStartTimesMs.get(callee) ?? []), nowMs]);
    if (
      call.settledAtMs !== undefined &&
      nowMs > call.settledAtMs + this.#cancelDelayMs(call) &&
      !this.#mayHaveLostCancellation(call, call.settledAtMs)
    )
      record.fail(
        "an expired or cancelled call is not started",
        `ask ${index} was over at ${call.settledAtMs.toFixed(1)} ms; ${callee} begins at ${nowMs.toFixed(1)}`,
      );
    this.#simulatedApplications.concurrencyChecker.checkMessageWasHandledPromptly(
      callee,
      `ask ${index}`,
      call.caller,
      call.atMs,
    );
    const { holdMs, answerBytes } = call.operation;
    const owner = record.members.get(nodeOfPid(callee));
    if (holdMs > 0) await new Promise<void>((resolve) => owner?.clock.after(holdMs, resolve));
    return "a".repeat(answerBytes);
  }

  /** Checks that pending calls to a node fail as soon as it is declared down, whatever their timeouts. */
  recordNodeDown(caller: NodeInstance, node: NodeId): void {
    const waiting = this.#trackedCalls.filter(
      (call) => call.caller === caller && nodeOfPid(call.callee) === node && call.settledAtMs === undefined,
    );
    if (waiting.length > 1) this.#simulationRecord.recordCoverage("several calls fail when a node goes down");
    caller.clock.after(1, () => {
      const stillPending = waiting.find(({ settledAtMs }) => settledAtMs === undefined);
      if (stillPending !== undefined)
        this.#simulationRecord.fail(
          "calls fail when the callee's node goes down",
          `one to ${stillPending.callee}, of ${caller.name}`,
        );
    });
  }

  checkAtEndOfRun(): void {
    const record = this.#simulationRecord;
    for (const [index, call] of this.#trackedCalls.entries()) {
      this.#checkCallFailsWhenCalleeExits(index, call);
      this.#checkDrainingNodeAnsweredCall(index, call);
      const { operation, atMs, callee, caller, hasStarted, isCancelled } = call;
      if (
        !isCancelled ||
        operation.withinMs < HANDLER_START_DEADLINE_MS ||
        !this.#simulatedApplications.isRunning(callee)
      )
        continue;
      if (this.wasCalleeBusy(callee, atMs, operation.withinMs, call)) continue;
      const names = [caller.name, record.members.get(nodeOfPid(callee))?.name ?? ""];
      if (record.wasAffectedByFault(atMs - MAX_FAULT_DETECTION_TIME_MS, atMs + operation.withinMs, names))
        continue;
      const rule = hasStarted
        ? "an unanswered call fails with its cause"
        : "a call starts before its timeout";
      record.fail(rule, `ask ${index} to ${callee}`);
    }
  }

  /** True if other long calls occupied all handlers of the callee around the time of a call. */
  wasCalleeBusy(callee: Pid, atMs: number, withinMs: number, except?: CallWithTimeout): boolean {
    const others = this.#trackedCalls.filter(
      (other) =>
        other !== except &&
        other.callee === callee &&
        other.operation.holdMs >= LONG_HANDLER_THRESHOLD_MS &&
        Math.abs(other.atMs - atMs) <= HANDLER_START_DEADLINE_MS + withinMs,
    );
    return others.length >= this.#simulatedApplications.concurrencyChecker.concurrencyLimitOf(callee);
  }

  /** Checks that a call timed out on time. Allows for clocks that run up to 10% slow, and for paused nodes. */
  #checkTimeoutFiredOnTime(index: number, { operation, atMs, caller }: CallWithTimeout): void {
    const tookMs = this.#simulationRecord.world.nowMs - atMs;
    if (
      tookMs <= operation.withinMs * 1.25 + 1 ||
      this.#simulationRecord.wasAffectedByFault(atMs, atMs + tookMs, [caller.name])
    )
      return;
    this.#simulationRecord.fail(
      "a caller waits no longer than its timeout",
      `ask ${index}: ${tookMs.toFixed(1)} ms, not ${operation.withinMs}`,
    );
  }

  /** Checks that a call fails when its callee exits, whether or not the handler has started. */
  #checkCallFailsWhenCalleeExits(
    index: number,
    { operation, atMs, callee, caller, isCancelled }: CallWithTimeout,
  ): void {
    const endedAtMs = this.#simulatedApplications.processExitTimeMs(callee);
    const record = this.#simulationRecord;
    if (
      endedAtMs === undefined ||
      endedAtMs < atMs ||
      endedAtMs + HANDLER_START_DEADLINE_MS > atMs + operation.withinMs
    )
      return;
    if (this.#mayHaveBeenPartitioned(caller, callee, atMs, endedAtMs + HANDLER_START_DEADLINE_MS)) return;
    record.recordCoverage("a callee exits during a call");
    if (isCancelled) record.fail("calls fail when the callee exits", `ask ${index} to ${callee}`);
  }

  /** Checks that a draining node answers the calls it has already received before it stops. */
  #checkDrainingNodeAnsweredCall(index: number, { atMs, callee, caller, failure }: CallWithTimeout): void {
    const record = this.#simulationRecord;
    const member = record.members.get(nodeOfPid(callee));
    const drain = member && this.#simulatedApplications.drainPeriodOf(member);
    if (
      member === undefined ||
      drain === undefined ||
      this.#simulatedApplications.processExitTimeMs(callee) !== undefined
    )
      return;
    // The call may have arrived after the drain ended.
    if (atMs + (caller === member ? 0 : this.#simulationRecord.maxDeliveryMs) >= drain.endedMs) return;
    if (this.#mayHaveBeenPartitioned(caller, callee, atMs, drain.endedMs)) return;
    // This coverage point is too rare to require in 1,000 runs.
    record.recordCoverage("a node drains with a call pending");
    if (failure === "NO_SUCH_PROCESS" || failure === "NODE_DOWN")
      record.fail("a draining node answers pending calls", `ask ${index} to ${callee}: ${failure}`);
  }

  /** True if a fault could have separated caller and callee in this period. On the same node, they can only be paused. */
  #mayHaveBeenPartitioned(caller: NodeInstance, callee: Pid, fromMs: number, untilMs: number): boolean {
    const record = this.#simulationRecord;
    const other = record.members.get(nodeOfPid(callee));
    if (other === undefined) return true;
    const sinceMs = other === caller ? fromMs : fromMs - FAULT_RECOVERY_PERIOD_MS;
    return record.wasAffectedByFault(sinceMs, untilMs, [caller.name, other.name]);
  }

  #checkCallError(index: number, call: CallWithTimeout, error: Error): void {
    if (error instanceof CallCircleError) this.#checkCallCycle(index, call);
    if (!(error instanceof CallFailedError)) return;
    const { operation, hasStarted } = call;
    const { network } = this.#simulationRecord.world;
    if (hasStarted && operation.answerBytes >= network.maxPayload / 2)
      this.#simulationRecord.recordCoverage("an answer is too large for the bus");
    else
      this.#simulationRecord.fail(
        "a call fails only if its handler throws",
        `ask ${index}: ${error.message}`,
      );
  }

  /** Checks that a call cycle error is justified. There is no cycle once the callee has moved on to another message. */
  #checkCallCycle(index: number, { atMs, callee, caller, callerRanConcurrently }: CallWithTimeout): void {
    const record = this.#simulationRecord;
    record.recordCoverage("a call is rejected as a cycle");
    if (callerRanConcurrently)
      record.fail("concurrent calls are not mistaken for a cycle", `ask ${index} to ${callee}`);
    // A bus outage may have delayed the error.
    if (this.#mayHaveBeenPartitioned(caller, callee, atMs, record.world.nowMs)) return;
    const rejectedAtMs = record.world.nowMs - this.#simulationRecord.maxDeliveryMs;
    const movedOnAtMs = this.#handlerStartTimesMs
      .get(callee)
      ?.find((startedAtMs) => startedAtMs > atMs && startedAtMs < rejectedAtMs);
    if (movedOnAtMs !== undefined)
      record.fail(
        "a call cycle is reported only while the callee is blocked in it",
        `ask ${index} to ${callee}, which went on at ${movedOnAtMs.toFixed(1)} ms`,
      );
  }

  /** True if a fault may have hidden the call's cancellation from the callee. The cancellation is sent only once. */
  #mayHaveLostCancellation({ operation, atMs }: CallWithTimeout, settledAtMs: number): boolean {
    const { plan, networkDelayMs: networkMs } = this.#simulationRecord;
    const isLostBetween = (fromMs: number, untilMs: number): boolean =>
      plan.faults.some(
        (fault) =>
          LOSSY_FAULTS.has(fault.kind) &&
          fault.atMs <= untilMs + networkMs &&
          faultEndMs(fault) >= fromMs - networkMs,
      );
    // Nodes that have just reconnected cannot compare their clocks until the next heartbeat.
    if (operation.by === "time" && settledAtMs >= atMs + operation.withinMs)
      return isLostBetween(atMs - MAX_HEARTBEAT_INTERVAL_MS, settledAtMs);
    return isLostBetween(
      settledAtMs - CALL_CANCELLATION_DELIVERY_DEADLINE_MS,
      settledAtMs + CALL_CANCELLATION_DELIVERY_DEADLINE_MS,
    );
  }

  /** The longest time that the callee may need to notice that a call was cancelled. */
  #cancelDelayMs({ operation, isCancelled }: CallWithTimeout): number {
    // Only a cancelled call needs an allowance for clock drift. Other failures do not depend on a deadline.
    return this.#simulationRecord.maxDeliveryMs + (isCancelled ? 0.2 * operation.withinMs : 0);
  }
}

function faultEndMs(fault: Fault): number {
  return fault.atMs + ("forMs" in fault ? fault.forMs : 0);
}

export function isCallWithTimeoutRequest(message: unknown): message is CallWithTimeoutRequest {
  return typeof message === "object" && message !== null && "index" in message;
}
