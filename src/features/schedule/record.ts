import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import type { ObjectRecord } from "../objects/store.ts";
import type { ScheduleRun } from "./types.ts";

/** The version of the stored format, which docs/internals/schedules.md describes. */
const VERSION = 1;
const STATUSES: readonly unknown[] = ["running", "failed", "done"] satisfies ScheduleRun["status"][];

export interface RecordedRun {
  readonly dueMs: number;
  readonly startedMs: number;
  readonly status: ScheduleRun["status"];
}

/** How far a schedule has come. All times are on the wall clock. */
export interface Progress {
  /** No tick up to this time starts any more, except that of `last`. It never decreases. */
  readonly handledMs: number;
  /** The tick after `handledMs`, according to the writer's `when`. It shows a change of `when`, and never makes a tick due. */
  readonly nextMs: number | null;
  readonly last: RecordedRun | null;
}

/** The progress as a holder has written it, to the store and to the schedule's group. */
export interface ScheduleRecord extends Progress {
  /** The fencing token of the writer. */
  readonly token: number;
  /** Counts the writes under that token. */
  readonly revision: number;
}

export function isRecord(value: unknown): value is ScheduleRecord {
  const { handledMs, last, nextMs, revision, token } = looseFields<keyof ScheduleRecord>(value);
  const { dueMs, startedMs, status } = looseFields<keyof RecordedRun>(last);
  const isRun = [dueMs, startedMs].every(Number.isSafeInteger) && STATUSES.includes(status);
  return (
    [handledMs, revision, token].every(Number.isSafeInteger) &&
    (nextMs === null || Number.isSafeInteger(nextMs)) &&
    (last === null || isRun)
  );
}

/** Returns the record that was written later, or `one` if they are the same. */
export function newerOf(one: ScheduleRecord | undefined, other: ScheduleRecord | undefined) {
  if (one === undefined || other === undefined) return one ?? other;
  return (other.token - one.token || other.revision - one.revision) > 0 ? other : one;
}

export function encodeRecord(record: ScheduleRecord): ObjectRecord {
  return { version: VERSION, state: Buffer.from(JSON.stringify(record)) };
}

/** @throws Error if this release cannot read the record. Starting afresh instead could repeat or lose a tick */
export function decodeRecord({ state, version }: ObjectRecord): ScheduleRecord {
  if (version !== VERSION)
    throw new Error(
      `The schedule's record has version ${version}, and this release reads version ${VERSION}. Upgrade Rollcall on this node.`,
    );
  let cause: unknown;
  try {
    const record: unknown = JSON.parse(Buffer.from(state).toString());
    if (isRecord(record)) return record;
  } catch (error) {
    cause = error;
  }
  throw new Error("The schedule's record is damaged. Restore it from a backup, or rename the schedule.", {
    cause,
  });
}
