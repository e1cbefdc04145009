import type { Outcome } from "../../../src/kernel/errors.ts";
import type { InvariantViolation } from "../violation.ts";
import {
  INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
  INVARIANT_ACTOR_CALLS_KEEP_ORDER,
  INVARIANT_ACTOR_READS_RETURN_SAVED_STATE,
  INVARIANT_NO_ACTOR_CALL_OR_ALARM_RUNS_TWICE,
  INVARIANT_NO_ACTOR_CALL_RUNS_ON_STALE_OWNER,
  INVARIANT_PERSISTED_ACTOR_ALARMS_FIRE,
  INVARIANT_READS_INCLUDE_ACKNOWLEDGED_WRITES,
  INVARIANT_REJECTED_ACTOR_CALLS_HAVE_NO_EFFECT,
} from "./invariants.ts";

/** One entry that a caller asked a list object to append. */
export interface ListEntry {
  readonly key: string;
  readonly text: string;
  /** The id of the calling node, which changes when the node restarts. */
  readonly caller: string;
  /** Whether the call has an idempotency id, and so may have been sent several times. */
  readonly named: boolean;
  readonly isAlarm: boolean;
  /** Whether the call came from another object. */
  readonly isNested?: boolean;
  startCount: number;
  /** The number of calls that are still in flight, or whose caller has crashed. */
  pendingCalls: number;
  readonly outcomes: Set<"done" | Outcome>;
}

type ReportViolation = (rule: string, seen: string) => InvariantViolation;

/** Records calls and their outcomes, and compares them with the objects' final states. */
export class ObjectCallHistory {
  readonly #listEntries = new Map<string, ListEntry>();
  /** All entries that any read has returned, by object key. */
  readonly #observedReads = new Map<string, Set<string>>();
  readonly #fencingTokens = new Map<string, bigint>();
  readonly #isStronglyConsistent: boolean;
  readonly #reportViolation: ReportViolation;

  /** @param isStrict whether an object is guaranteed to have at most one owner at a time */
  constructor(isStrict: boolean, fail: ReportViolation) {
    this.#isStronglyConsistent = isStrict;
    this.#reportViolation = fail;
  }

  recordCall(call: Omit<ListEntry, "startCount" | "pendingCalls" | "outcomes">): ListEntry {
    const entry: ListEntry = this.#listEntries.get(call.text) ?? {
      ...call,
      startCount: 0,
      pendingCalls: 0,
      outcomes: new Set(),
    };
    entry.pendingCalls += 1;
    this.#listEntries.set(entry.text, entry);
    return entry;
  }

  recordOutcome(entry: ListEntry, outcome: "done" | Outcome): void {
    entry.pendingCalls -= 1;
    entry.outcomes.add(outcome);
  }

  /** Records that a call started to add this entry. @returns how many times it has started */
  recordCallExecutionStart(text: string, token: bigint | undefined): number {
    const entry = this.#listEntries.get(text);
    if (entry === undefined) return 0;
    entry.startCount += 1;
    if (entry.startCount > 1 && !entry.named && !entry.isAlarm)
      this.#reportViolation(
        INVARIANT_NO_ACTOR_CALL_OR_ALARM_RUNS_TWICE,
        `${text} began ${entry.startCount} times`,
      );
    if (token === undefined || !this.#isStronglyConsistent) return entry.startCount;
    const highest = this.#fencingTokens.get(entry.key) ?? 0n;
    if (token < highest)
      this.#reportViolation(
        INVARIANT_NO_ACTOR_CALL_RUNS_ON_STALE_OWNER,
        `${text} began with token ${token}, after one with ${highest}`,
      );
    this.#fencingTokens.set(entry.key, token);
    return entry.startCount;
  }

  /** The entries that a read of a strict object must return if it starts now: all that were acknowledged or read before. */
  entriesThatReadMustReturn(key: string): readonly string[] {
    const read = [...(this.#observedReads.get(key) ?? [])];
    if (!this.#isStronglyConsistent) return [];
    for (const entry of this.#listEntries.values())
      if (entry.key === key && entry.outcomes.has("done") && !entry.isAlarm) read.push(entry.text);
    return read;
  }

  /** @param known the entries that were acknowledged or read before this read started */
  checkRead(key: string, entries: readonly string[], known: readonly string[]): void {
    const missing = known.find((text) => !entries.includes(text));
    if (missing !== undefined)
      this.#reportViolation(
        INVARIANT_READS_INCLUDE_ACKNOWLEDGED_WRITES,
        `${missing} is not in ${key}: ${entries.join(" ")}`,
      );
    const read = this.#observedReads.get(key) ?? new Set();
    for (const text of entries) read.add(text);
    this.#observedReads.set(key, read);
  }

  /** @param finalEntries the object's entries at the end of the run */
  checkFinalState(key: string, finalEntries: readonly string[]): void {
    const positions = new Map(finalEntries.map((text, position) => [text, position] as const));
    const list = `${key}: ${finalEntries.join(" ")}`;
    if (positions.size < finalEntries.length)
      this.#reportViolation(INVARIANT_NO_ACTOR_CALL_OR_ALARM_RUNS_TWICE, `an entry is twice in ${list}`);
    const last = new Map<string, { readonly text: string; readonly position: number }>();
    for (const entry of this.#listEntries.values()) {
      if (entry.key !== key) continue;
      const { outcomes, caller, isAlarm, isNested = false, named, pendingCalls, text } = entry;
      const position = positions.get(text);
      if (outcomes.has("done") && position === undefined)
        this.#reportViolation(
          isAlarm ? INVARIANT_PERSISTED_ACTOR_ALARMS_FIRE : INVARIANT_ACKNOWLEDGED_WRITES_PERSIST,
          `${text} is not in ${list}`,
        );
      const isRefused = pendingCalls === 0 && !outcomes.has("done") && !outcomes.has("unknown");
      if (isRefused && position !== undefined)
        this.#reportViolation(
          INVARIANT_REJECTED_ACTOR_CALLS_HAVE_NO_EFFECT,
          `${text} (${[...outcomes]}) is in ${list}`,
        );
      // Only acknowledged direct calls have a guaranteed order: a cancelled call may still start late.
      if (isAlarm || isNested || named || position === undefined || !outcomes.has("done")) continue;
      const before = last.get(caller);
      if (before !== undefined && before.position > position)
        this.#reportViolation(INVARIANT_ACTOR_CALLS_KEEP_ORDER, `${text} precedes ${before.text} in ${list}`);
      last.set(caller, { text, position });
    }
    const gone = [...(this.#observedReads.get(key) ?? [])].find((text) => !positions.has(text));
    if (gone !== undefined)
      this.#reportViolation(
        INVARIANT_ACTOR_READS_RETURN_SAVED_STATE,
        `${gone} was read, and is not in ${list}`,
      );
  }
}
