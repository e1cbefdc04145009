import type { ObjectTypeStats } from "./metrics.ts";

/** Object counters of one node, since the node started. */
export class ObjectCounts {
  /** Objects that have started on this node, and objects that have stopped. */
  starts = 0;
  ends = 0;
  /** Saves that the store confirmed, and save attempts that it rejected or did not answer. */
  saves = 0;
  failedSaves = 0;
  /** Calls from this node that had to be resent because the object was no longer on the node they were sent to. */
  sentOn = 0;
  /** Starts that failed, or were refused because of a recent failed start, `maxObjects` or `limits.objectBytes`. */
  refusedStarts = 0;
  /** Idle objects that were stopped before their `idleMs`, because of `limits.objectBytes`. */
  evictions = 0;
}

/** Object statistics in `NodeStats`: current sizes, and counters since the node started. */
export interface ObjectStats extends Readonly<ObjectCounts> {
  /** Object types that this node hosts. */
  readonly types: number;
  /** Shards that this node owns, over all types. */
  readonly shards: number;
  /** Objects that are running on this node. */
  readonly active: number;
  /** Bytes that this node's objects count against `limits.objectBytes`. */
  readonly bytes: number;
  /** Distinct reads that this node is watching. */
  readonly watches: number;
  /** Calls, failures and latencies of each type that this node hosts or has hosted. */
  readonly byType: Readonly<Record<string, ObjectTypeStats>>;
}
