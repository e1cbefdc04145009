import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { objectNamed } from "../../../src/features/objects/define.ts";
import type { Remote } from "../../../src/features/objects/types.ts";
import {
  CallCircleError,
  CallFailedError,
  type Outcome,
  RollcallError,
} from "../../../src/kernel/errors/errors.ts";
import { originalStackTraceOf } from "../determinism/deterministic-stack-traces.ts";
import type { AppendCallRecord } from "./history.ts";
import {
  INVARIANT_DEADLOCKS_ARE_DETECTED,
  INVARIANT_NO_HEAD_OF_LINE_BLOCKING,
  INVARIANT_NO_UNEXPECTED_ERRORS,
  INVARIANT_SLOW_STORAGE_IS_TOLERATED,
  INVARIANT_ZERO_DOWNTIME_RESTART,
} from "./invariants.ts";
import { acquireAndHoldLease } from "./lease-operations.ts";
import { type DurableObjectOperation, hasOnlyGracefulFaults, objectKeysUsedBy } from "./plan.ts";
import type { DurableObjectSimulation } from "./simulation.ts";
import { TEST_OBJECT_TYPE_NAME, type TestObjectDefinition } from "./test-object.ts";

export const CALL_TIMEOUT_MS = 20_000;
/** An idle object must answer within this time, even while it moves to another node. */
const IDLE_OBJECT_REPLY_DEADLINE_MS = 3_000;

type AppendOperation = Extract<DurableObjectOperation, { kind: "add" }>;

/** Executes a plan's operations on objects, and records their outcomes. */
export class ObjectOperationRunner {
  readonly #simulation: DurableObjectSimulation;
  /** The keys of objects whose calls may queue behind a slow call. */
  readonly #busyObjectKeys: ReadonlySet<string>;
  /** Whether a drain deadline may abort running calls. */
  readonly #canDrainAbortCalls: boolean;
  #startedOperationCount = 0;

  constructor(world: DurableObjectSimulation) {
    this.#simulation = world;
    const { faults, operations } = world.plan;
    const slow = operations.filter((each) => each.kind === "ask" || (each.kind === "add" && each.workMs > 0));
    this.#busyObjectKeys = new Set(slow.flatMap(objectKeysUsedBy));
    this.#canDrainAbortCalls = faults.some((fault) => "deadlineMs" in fault);
  }

  async execute(operation: DurableObjectOperation): Promise<void> {
    const member = this.#simulation.cluster.at(`n${operation.node}`);
    const node = this.#nodeAtIndex(operation.node);
    if (member === undefined || node === undefined) return;
    if (operation.kind === "lock") return void acquireAndHoldLease(this.#simulation, member, operation);
    if (operation.kind === "resign") return this.#simulation.singletonChecker?.leaveAndRejoinElection(member);
    if (operation.kind === "note")
      return void this.#simulation.singletonChecker?.callSingleton(member, `at ${operation.atMs}`);
    const { key } = operation;
    this.#startedOperationCount += 1;
    const appendedText = `${key}:${this.#startedOperationCount}`;
    switch (operation.kind) {
      case "read":
        return this.#readObjectEntries(node, key);
      case "patient":
        return this.#readFromSlowStore(node, key);
      case "add": {
        const { again } = operation;
        if (again !== undefined)
          this.#simulation.cluster.clock.after(again.afterMs, () => {
            const other = this.#nodeAtIndex(again.node);
            if (other !== undefined) void this.#appendToObject(other, operation, appendedText);
          });
        return this.#appendToObject(node, operation, appendedText);
      }
      case "alarm": {
        const entry = this.#simulation.callHistory.recordCall({
          objectKey: key,
          appendedText,
          callerNodeId: node.id,
          hasIdempotencyKey: false,
          isTriggeredByAlarm: true,
        });
        return this.#awaitAndRecordOutcome(
          entry,
          node,
          getTestObjectStub(node, key).ring(appendedText, operation.afterMs, operation.afterSave),
        );
      }
      case "postpone":
        return this.#postponeAlarm(node, key, operation.afterMs);
      case "ask": {
        const path = [key, ...operation.others];
        const last = path.at(-1) ?? key;
        const entry = this.#simulation.callHistory.recordCall({
          objectKey: last,
          appendedText: appendedText.replace(/^\w+/, last),
          callerNodeId: node.id,
          hasIdempotencyKey: false,
          isTriggeredByAlarm: false,
          isFromAnotherObject: true,
        });
        const isCycle = new Set(path).size < path.length;
        return this.#awaitAndRecordOutcome(
          entry,
          node,
          getTestObjectStub(node, key).ask(operation.others, entry.appendedText),
          isCycle,
        );
      }
    }
  }

  #nodeAtIndex(nodeIndex: number): ClusterNode | undefined {
    const member = this.#simulation.cluster.at(`n${nodeIndex}`);
    return member?.state === "running" ? member.node : undefined;
  }

  #appendToObject(
    node: ClusterNode,
    { key, last, named, workMs }: AppendOperation,
    appendedText: string,
  ): Promise<void> {
    const entry = this.#simulation.callHistory.recordCall({
      objectKey: key,
      appendedText,
      callerNodeId: node.id,
      hasIdempotencyKey: named,
      isTriggeredByAlarm: false,
    });
    // Without a store, an object that stops itself loses its state, so skip that step.
    const isKept = this.#simulation.plan.variant === "memory" && last === "end";
    const list = getTestObjectStub(node, key, named ? appendedText : undefined);
    return this.#awaitAndRecordOutcome(entry, node, list.add(appendedText, workMs, isKept ? "return" : last));
  }

  async #awaitAndRecordOutcome(
    entry: AppendCallRecord,
    node: ClusterNode,
    call: Promise<unknown>,
    isCycle = false,
  ): Promise<void> {
    const { callHistory, hasOnlyGracefulFaults, coveragePoints, cluster } = this.#simulation;
    const { appendedText } = entry;
    const isBusy = this.#busyObjectKeys.has(entry.objectKey);
    const beganMs = cluster.nowMs;
    try {
      await call;
      if (hasOnlyGracefulFaults && !isBusy && cluster.nowMs - beganMs > IDLE_OBJECT_REPLY_DEADLINE_MS)
        this.#simulation.reportViolation(
          INVARIANT_NO_HEAD_OF_LINE_BLOCKING,
          `${appendedText} took ${Math.round(cluster.nowMs - beganMs)} ms`,
        );
      if (isCycle)
        this.#simulation.reportViolation(
          INVARIANT_DEADLOCKS_ARE_DETECTED,
          `${appendedText} formed a call cycle, but was answered`,
        );
      if (entry.attemptOutcomes.has("done")) coveragePoints.add("a call with an id is answered again");
      callHistory.recordOutcome(entry, "done");
      this.#simulation.recordEvent(node.name, `is told that ${appendedText} is done`);
    } catch (error) {
      // The outcome of the outer call does not reveal whether its nested calls took effect.
      const outcome = entry.isFromAnotherObject ? "unknown" : callOutcomeFromError(error);
      callHistory.recordOutcome(entry, outcome);
      this.#simulation.recordEvent(
        node.name,
        `is told that ${appendedText} failed (${outcome}): ${String(error)}`,
      );
      if (error instanceof RollcallError) coveragePoints.add(`${error.code}, ${error.outcome}`);
      const isExpected = error instanceof RollcallError && error.outcome !== undefined;
      if (!isExpected && !isBusClosedError(error))
        this.#simulation.reportViolation(
          INVARIANT_NO_UNEXPECTED_ERRORS,
          `${appendedText}: ${originalStackTraceOf(error)}`,
        );
      if (
        hasOnlyGracefulFaults &&
        !(isBusy && this.#canDrainAbortCalls) &&
        !(error instanceof CallFailedError) &&
        !isBusClosedError(error)
      )
        this.#simulation.reportViolation(
          INVARIANT_ZERO_DOWNTIME_RESTART,
          `${appendedText}: ${originalStackTraceOf(error)}`,
        );
      if (isCycle && isDeadlockError(error)) coveragePoints.add("a call cycle is rejected");
    }
  }

  async #postponeAlarm(node: ClusterNode, key: string, afterMs: number): Promise<void> {
    try {
      if (await getTestObjectStub(node, key).postpone(afterMs))
        this.#simulation.coveragePoints.add("an alarm is postponed");
    } catch (error) {
      if (!(error instanceof RollcallError))
        this.#simulation.reportViolation(INVARIANT_NO_UNEXPECTED_ERRORS, originalStackTraceOf(error));
    }
  }

  /** Reads from a slow store: the first store request times out, and the retry has a long enough deadline. */
  async #readFromSlowStore(node: ClusterNode, key: string): Promise<void> {
    const { faults, operations } = this.#simulation.plan;
    const isOnlySlow =
      faults.every((fault) => fault.kind === "store" && fault.what === "crawl") &&
      hasOnlyGracefulFaults({ faults: [], operations });
    try {
      await getTestObjectStub(node, key).entries();
      this.#simulation.coveragePoints.add("a slow store answers");
    } catch (error) {
      if (isOnlySlow)
        this.#simulation.reportViolation(INVARIANT_SLOW_STORAGE_IS_TOLERATED, `${key}: ${String(error)}`);
    }
  }

  async #readObjectEntries(node: ClusterNode, key: string): Promise<void> {
    const { callHistory } = this.#simulation;
    const known = callHistory.entriesNextReadMustReturn(key);
    try {
      const entries = await getTestObjectStub(node, key).entries();
      this.#simulation.recordEvent(node.name, `reads ${key}: ${entries.join(" ")}`);
      callHistory.checkReadResult(key, entries, known);
      this.#simulation.coveragePoints.add("a read succeeds");
    } catch (error) {
      if (!(error instanceof RollcallError))
        this.#simulation.reportViolation(INVARIANT_NO_UNEXPECTED_ERRORS, originalStackTraceOf(error));
    }
  }
}

export function getTestObjectStub(node: ClusterNode, key: string, id?: string): Remote<TestObjectDefinition> {
  return node.object(objectNamed<TestObjectDefinition>(TEST_OBJECT_TYPE_NAME), key, {
    timeoutMs: CALL_TIMEOUT_MS,
    id,
  });
}

function callOutcomeFromError(error: unknown): Outcome {
  return error instanceof RollcallError ? (error.outcome ?? "unknown") : "unknown";
}

/** True if the call failed because the calling node has stopped. */
function isBusClosedError(error: unknown): boolean {
  return error instanceof RollcallError && error.code === "BUS_CLOSED";
}

/** True if a nested call was rejected as a call cycle. That error reaches the outer caller wrapped in others. */
function isDeadlockError(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause)
    if (cause instanceof CallCircleError || cause.name === "CallCircleError") return true;
  return error instanceof CallFailedError && String(error.message).includes("wait for itself");
}
