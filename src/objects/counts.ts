/** What happened to the objects of one node since its start. */
export class ObjectCounts {
  /** Objects that began and ended to run here. */
  starts = 0;
  ends = 0;
  /** Answers of stores: that they have saved a state, and that they have not, or none. */
  saves = 0;
  failedSaves = 0;
  /** Calls of this node that had to be sent on, because the object was no longer where they were sent. */
  sentOn = 0;
  /** Starts that failed, or were refused because the last one had, or because of `maxObjects` or `limits.objectBytes`. */
  refusedStarts = 0;
  /** Idle objects that were stopped before their `idleMs`, because of `limits.objectBytes`. */
  evictions = 0;
}

/** The objects of one node, in `NodeStats`: sizes now, and counts since the start. */
export interface ObjectStats extends Readonly<ObjectCounts> {
  /** Types that this node hosts. */
  readonly types: number;
  /** Shards of these that it owns. */
  readonly shards: number;
  /** Objects that run here. */
  readonly active: number;
  /** The memory that they count against `limits.objectBytes`. */
  readonly bytes: number;
}
