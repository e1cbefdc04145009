import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { objectNamed } from "../../../src/features/objects/define.ts";
import type { Remote } from "../../../src/features/objects/types.ts";
import { CallCircleError, CallFailedError, type Outcome, RollcallError } from "../../../src/kernel/errors.ts";
import { stackTraceOf } from "../fixed-stack-traces.ts";
import type { ListEntry } from "./history.ts";
import {
  INVARIANT_ACTORS_TOLERATE_SLOW_STORAGE,
  INVARIANT_DEADLOCKING_ACTOR_CALLS_ARE_REJECTED,
  INVARIANT_NO_CALL_FAILS_DURING_GRACEFUL_RESTART,
  INVARIANT_NO_UNEXPECTED_ACTOR_CALL_ERRORS,
  INVARIANT_SLOW_CALL_BLOCKS_ONLY_ITS_ACTOR,
} from "./invariants.ts";
import { type ListActorType, TEST_DURABLE_OBJECT_TYPE_NAME } from "./list-object.ts";
import { hasOnlyGracefulFaults, type ObjectOperation, objectKeysOf } from "./plan.ts";
import { acquireAndHoldLeasedName } from "./strict-names.ts";
import type { DurableObjectSimulation } from "./world.ts";

export const CALL_TIMEOUT_MS = 20_000;
/** An idle object must answer within this time, even while it moves to another node. */
const MAX_IDLE_ACTOR_RESPONSE_TIME_MS = 3_000;

type AddListEntryOperation = Extract<ObjectOperation, { kind: "add" }>;

/** Executes a plan's operations on objects, and records their outcomes. */
export class ObjectOperationRunner {
  readonly #simulation: DurableObjectSimulation;
  /** The keys of objects whose calls may queue behind a slow call. */
  readonly #keysOfBusyObjects: ReadonlySet<string>;
  /** Whether a drain deadline may abort running calls. */
  readonly #drainMayAbortCalls: boolean;
  #operationCount = 0;

  constructor(world: DurableObjectSimulation) {
    this.#simulation = world;
    const { faults, operations } = world.plan;
    const slow = operations.filter((each) => each.kind === "ask" || (each.kind === "add" && each.workMs > 0));
    this.#keysOfBusyObjects = new Set(slow.flatMap(objectKeysOf));
    this.#drainMayAbortCalls = faults.some((fault) => "deadlineMs" in fault);
  }

  async execute(operation: ObjectOperation): Promise<void> {
    const member = this.#simulation.nodes.at(`n${operation.node}`);
    const node = this.#nodeAt(operation.node);
    if (member === undefined || node === undefined) return;
    if (operation.kind === "lock") return void acquireAndHoldLeasedName(this.#simulation, member, operation);
    if (operation.kind === "resign") return this.#simulation.singletonChecker?.leaveAndRejoinElection(member);
    if (operation.kind === "note")
      return void this.#simulation.singletonChecker?.call(member, `at ${operation.atMs}`);
    const { key } = operation;
    this.#operationCount += 1;
    const text = `${key}:${this.#operationCount}`;
    switch (operation.kind) {
      case "read":
        return this.#readList(node, key);
      case "patient":
        return this.#readFromSlowStore(node, key);
      case "add": {
        const { again } = operation;
        if (again !== undefined)
          this.#simulation.nodes.clock.after(again.afterMs, () => {
            const other = this.#nodeAt(again.node);
            if (other !== undefined) void this.#addListEntry(other, operation, text);
          });
        return this.#addListEntry(node, operation, text);
      }
      case "alarm": {
        const entry = this.#simulation.history.recordCall({
          key,
          text,
          caller: node.id,
          named: false,
          isAlarm: true,
        });
        return this.#awaitOutcome(
          entry,
          node,
          createListActorProxy(node, key).ring(text, operation.afterMs, operation.afterSave),
        );
      }
      case "postpone":
        return this.#postponeAlarm(node, key, operation.afterMs);
      case "ask": {
        const path = [key, ...operation.others];
        const last = path.at(-1) ?? key;
        const entry = this.#simulation.history.recordCall({
          key: last,
          text: text.replace(/^\w+/, last),
          caller: node.id,
          named: false,
          isAlarm: false,
          isNested: true,
        });
        const isCycle = new Set(path).size < path.length;
        return this.#awaitOutcome(
          entry,
          node,
          createListActorProxy(node, key).ask(operation.others, entry.text),
          isCycle,
        );
      }
    }
  }

  #nodeAt(nodeIndex: number): ClusterNode | undefined {
    const member = this.#simulation.nodes.at(`n${nodeIndex}`);
    return member?.state === "running" ? member.node : undefined;
  }

  #addListEntry(
    node: ClusterNode,
    { key, last, named, workMs }: AddListEntryOperation,
    text: string,
  ): Promise<void> {
    const entry = this.#simulation.history.recordCall({ key, text, caller: node.id, named, isAlarm: false });
    // Without a store, an object that stops itself loses its state, so skip that step.
    const isKept = this.#simulation.plan.variant === "memory" && last === "end";
    const list = createListActorProxy(node, key, named ? text : undefined);
    return this.#awaitOutcome(entry, node, list.add(text, workMs, isKept ? "return" : last));
  }

  async #awaitOutcome(
    entry: ListEntry,
    node: ClusterNode,
    call: Promise<unknown>,
    isCycle = false,
  ): Promise<void> {
    const { history, hasOnlyGracefulFaults, coverage, nodes } = this.#simulation;
    const { text } = entry;
    const isBusy = this.#keysOfBusyObjects.has(entry.key);
    const beganMs = nodes.nowMs;
    try {
      await call;
      if (hasOnlyGracefulFaults && !isBusy && nodes.nowMs - beganMs > MAX_IDLE_ACTOR_RESPONSE_TIME_MS)
        this.#simulation.fail(
          INVARIANT_SLOW_CALL_BLOCKS_ONLY_ITS_ACTOR,
          `${text} took ${Math.round(nodes.nowMs - beganMs)} ms`,
        );
      if (isCycle)
        this.#simulation.fail(
          INVARIANT_DEADLOCKING_ACTOR_CALLS_ARE_REJECTED,
          `${text} formed a call cycle, but was answered`,
        );
      if (entry.outcomes.has("done")) coverage.add("a call with an id is answered again");
      history.recordOutcome(entry, "done");
      this.#simulation.recordEvent(node.name, `is told that ${text} is done`);
    } catch (error) {
      // The outcome of the outer call does not reveal whether its nested calls took effect.
      const outcome = entry.isNested ? "unknown" : callOutcomeOf(error);
      history.recordOutcome(entry, outcome);
      this.#simulation.recordEvent(node.name, `is told that ${text} failed (${outcome}): ${String(error)}`);
      if (error instanceof RollcallError) coverage.add(`${error.code}, ${error.outcome}`);
      const isExpected = error instanceof RollcallError && error.outcome !== undefined;
      if (!isExpected && !isBusClosedError(error))
        this.#simulation.fail(INVARIANT_NO_UNEXPECTED_ACTOR_CALL_ERRORS, `${text}: ${stackTraceOf(error)}`);
      if (
        hasOnlyGracefulFaults &&
        !(isBusy && this.#drainMayAbortCalls) &&
        !(error instanceof CallFailedError) &&
        !isBusClosedError(error)
      )
        this.#simulation.fail(
          INVARIANT_NO_CALL_FAILS_DURING_GRACEFUL_RESTART,
          `${text}: ${stackTraceOf(error)}`,
        );
      if (isCycle && isCallCycleError(error)) coverage.add("a call cycle is rejected");
    }
  }

  async #postponeAlarm(node: ClusterNode, key: string, afterMs: number): Promise<void> {
    try {
      if (await createListActorProxy(node, key).postpone(afterMs))
        this.#simulation.coverage.add("an alarm is postponed");
    } catch (error) {
      if (!(error instanceof RollcallError))
        this.#simulation.fail(INVARIANT_NO_UNEXPECTED_ACTOR_CALL_ERRORS, stackTraceOf(error));
    }
  }

  /** Reads from a slow store: the first store request times out, and the retry has a long enough deadline. */
  async #readFromSlowStore(node: ClusterNode, key: string): Promise<void> {
    const { faults, operations } = this.#simulation.plan;
    const isOnlySlow =
      faults.every((fault) => fault.kind === "store" && fault.what === "crawl") &&
      hasOnlyGracefulFaults({ faults: [], operations });
    try {
      await createListActorProxy(node, key).entries();
      this.#simulation.coverage.add("a slow store answers");
    } catch (error) {
      if (isOnlySlow)
        this.#simulation.fail(INVARIANT_ACTORS_TOLERATE_SLOW_STORAGE, `${key}: ${String(error)}`);
    }
  }

  async #readList(node: ClusterNode, key: string): Promise<void> {
    const { history } = this.#simulation;
    const known = history.entriesThatReadMustReturn(key);
    try {
      const entries = await createListActorProxy(node, key).entries();
      this.#simulation.recordEvent(node.name, `reads ${key}: ${entries.join(" ")}`);
      history.checkRead(key, entries, known);
      this.#simulation.coverage.add("a read succeeds");
    } catch (error) {
      if (!(error instanceof RollcallError))
        this.#simulation.fail(INVARIANT_NO_UNEXPECTED_ACTOR_CALL_ERRORS, stackTraceOf(error));
    }
  }
}

export function createListActorProxy(node: ClusterNode, key: string, id?: string): Remote<ListActorType> {
  return node.object(objectNamed<ListActorType>(TEST_DURABLE_OBJECT_TYPE_NAME), key, {
    timeoutMs: CALL_TIMEOUT_MS,
    id,
  });
}

function callOutcomeOf(error: unknown): Outcome {
  return error instanceof RollcallError ? (error.outcome ?? "unknown") : "unknown";
}

/** True if the call failed because the calling node has stopped. */
function isBusClosedError(error: unknown): boolean {
  return error instanceof RollcallError && error.code === "BUS_CLOSED";
}

/** True if a nested call was rejected as a call cycle. That error reaches the outer caller wrapped in others. */
function isCallCycleError(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause)
    if (cause instanceof CallCircleError || cause.name === "CallCircleError") return true;
  return error instanceof CallFailedError && String(error.message).includes("wait for itself");
}
