import type { Outcome } from "../../../src/kernel/errors/errors.ts";
import type { InvariantViolation } from "../checking/violation.ts";
import {
  INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
  INVARIANT_AT_MOST_ONCE_EXECUTION,
  INVARIANT_CALLS_KEEP_ORDER,
  INVARIANT_NO_CALLS_ON_STALE_OWNER,
  INVARIANT_NO_STALE_READS,
  INVARIANT_READS_RETURN_SAVED_STATE,
  INVARIANT_REJECTED_CALLS_HAVE_NO_EFFECT,
  INVARIANT_SAVED_ALARMS_FIRE,
} from "./invariants.ts";

/** One entry that a caller asked a list object to append. */
export interface AppendCallRecord {
  readonly objectKey: string;
  readonly appendedText: string;
  /** The id of the calling node, which changes when the node restarts. */
  readonly callerNodeId: string;
  /** Whether the call has an idempotency id, and so may have been sent several times. */
  readonly hasIdempotencyKey: boolean;
  readonly isTriggeredByAlarm: boolean;
  /** Whether the call came from another object. */
  readonly isFromAnotherObject?: boolean;
  /** How often the program has made the call. Its own repeats are new calls, which need not keep the first one's place. */
  callCount: number;
  executionCount: number;
  /** The number of calls that are still in flight, or whose caller has crashed. */
  pendingCallCount: number;
  readonly attemptOutcomes: Set<"done" | Outcome>;
}

type ViolationReporter = (rule: string, seen: string) => InvariantViolation;

/** Records calls and their outcomes, and compares them with the objects' final states. */
export class ObjectCallHistory {
  readonly #appendCalls = new Map<string, AppendCallRecord>();
  /** All entries that any read has returned, by object key. */
  readonly #readEntriesByObjectKey = new Map<string, Set<string>>();
  readonly #lastFencingTokenByObject = new Map<string, bigint>();
  readonly #isStronglyConsistent: boolean;
  readonly #reportViolation: ViolationReporter;

  /** @param isStrict whether an object is guaranteed to have at most one owner at a time */
  constructor(isStrict: boolean, fail: ViolationReporter) {
    this.#isStronglyConsistent = isStrict;
    this.#reportViolation = fail;
  }

  recordCall(
    call: Omit<AppendCallRecord, "callCount" | "executionCount" | "pendingCallCount" | "attemptOutcomes">,
  ): AppendCallRecord {
    const entry: AppendCallRecord = this.#appendCalls.get(call.appendedText) ?? {
      ...call,
      callCount: 0,
      executionCount: 0,
      pendingCallCount: 0,
      attemptOutcomes: new Set(),
    };
    entry.callCount += 1;
    entry.pendingCallCount += 1;
    this.#appendCalls.set(entry.appendedText, entry);
    return entry;
  }

  recordOutcome(entry: AppendCallRecord, outcome: "done" | Outcome): void {
    entry.pendingCallCount -= 1;
    entry.attemptOutcomes.add(outcome);
  }

  /** Records that a call started to add this entry. @returns how many times it has started */
  recordCallStarted(text: string, token: bigint | undefined): number {
    const entry = this.#appendCalls.get(text);
    if (entry === undefined) return 0;
    entry.executionCount += 1;
    if (entry.executionCount > 1 && !entry.hasIdempotencyKey && !entry.isTriggeredByAlarm)
      this.#reportViolation(INVARIANT_AT_MOST_ONCE_EXECUTION, `${text} began ${entry.executionCount} times`);
    if (token === undefined || !this.#isStronglyConsistent) return entry.executionCount;
    const highest = this.#lastFencingTokenByObject.get(entry.objectKey) ?? 0n;
    if (token < highest)
      this.#reportViolation(
        INVARIANT_NO_CALLS_ON_STALE_OWNER,
        `${text} began with token ${token}, after one with ${highest}`,
      );
    this.#lastFencingTokenByObject.set(entry.objectKey, token);
    return entry.executionCount;
  }

  /** The entries that a read of a strict object must return if it starts now: all that were acknowledged or read before. */
  entriesNextReadMustReturn(key: string): readonly string[] {
    const read = [...(this.#readEntriesByObjectKey.get(key) ?? [])];
    if (!this.#isStronglyConsistent) return [];
    for (const entry of this.#appendCalls.values())
      if (entry.objectKey === key && entry.attemptOutcomes.has("done") && !entry.isTriggeredByAlarm)
        read.push(entry.appendedText);
    return read;
  }

  /** @param known the entries that were acknowledged or read before this read started */
  checkReadResult(key: string, entries: readonly string[], known: readonly string[]): void {
    const missing = known.find((text) => !entries.includes(text));
    if (missing !== undefined)
      this.#reportViolation(INVARIANT_NO_STALE_READS, `${missing} is not in ${key}: ${entries.join(" ")}`);
    const read = this.#readEntriesByObjectKey.get(key) ?? new Set();
    for (const text of entries) read.add(text);
    this.#readEntriesByObjectKey.set(key, read);
  }

  /** @param finalEntries the object's entries at the end of the run */
  checkFinalState(key: string, finalEntries: readonly string[]): void {
    const positions = new Map(finalEntries.map((text, position) => [text, position] as const));
    const list = `${key}: ${finalEntries.join(" ")}`;
    if (positions.size < finalEntries.length)
      this.#reportViolation(INVARIANT_AT_MOST_ONCE_EXECUTION, `an entry is twice in ${list}`);
    const last = new Map<string, { readonly text: string; readonly position: number }>();
    for (const entry of this.#appendCalls.values()) {
      if (entry.objectKey !== key) continue;
      const {
        attemptOutcomes,
        callerNodeId,
        isTriggeredByAlarm,
        isFromAnotherObject = false,
        pendingCallCount,
        appendedText,
      } = entry;
      const position = positions.get(appendedText);
      if (attemptOutcomes.has("done") && position === undefined)
        this.#reportViolation(
          isTriggeredByAlarm ? INVARIANT_SAVED_ALARMS_FIRE : INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
          `${appendedText} is not in ${list}`,
        );
      const isRefused =
        pendingCallCount === 0 && !attemptOutcomes.has("done") && !attemptOutcomes.has("unknown");
      if (isRefused && position !== undefined)
        this.#reportViolation(
          INVARIANT_REJECTED_CALLS_HAVE_NO_EFFECT,
          `${appendedText} (${[...attemptOutcomes]}) is in ${list}`,
        );
      // Only acknowledged direct calls have a guaranteed order: a cancelled call may still start late.
      if (
        isTriggeredByAlarm ||
        isFromAnotherObject ||
        entry.callCount > 1 ||
        position === undefined ||
        !attemptOutcomes.has("done")
      )
        continue;
      const before = last.get(callerNodeId);
      if (before !== undefined && before.position > position)
        this.#reportViolation(
          INVARIANT_CALLS_KEEP_ORDER,
          `${appendedText} precedes ${before.text} in ${list}`,
        );
      last.set(callerNodeId, { text: appendedText, position });
    }
    const gone = [...(this.#readEntriesByObjectKey.get(key) ?? [])].find((text) => !positions.has(text));
    if (gone !== undefined)
      this.#reportViolation(INVARIANT_READS_RETURN_SAVED_STATE, `${gone} was read, and is not in ${list}`);
  }
}
