/** Texts in an array are kept apart: nobody can make up the key of another with a separator. */
export type Key = string | readonly string[];

/** Which object, for a store. */
export interface ObjectId {
  readonly type: string;
  readonly key: Key;
  /** Follows from type and key. Alarms are looked up by it. */
  readonly shard: number;
}

/** What is kept of an object. */
export interface ObjectRecord {
  /** Of the state's form, as its definition has it. */
  readonly version: number;
  /** When its alarm is due, in milliseconds since 1970. */
  readonly alarmMs?: number | undefined;
  /** At most 64 MiB. A store only keeps it. */
  readonly state: Uint8Array;
}

export interface Claimed {
  /** Nobody had this number before for the object. Only saves with the latest one are accepted. */
  readonly turn: bigint;
  /** Undefined: it has no state. */
  readonly record?: ObjectRecord | undefined;
}

/** The deadline of one request to a store. A store may ignore it. */
export interface StoreRequest {
  /** How long Rollcall waits for the reply. It waits longer while the store answers requests that were sent earlier. */
  readonly timeoutMs: number;
  /** Aborts when Rollcall stops waiting. Cancel the request then, and free its connection. */
  readonly signal: AbortSignal;
  /**
   * For a large reply. At the deadline, Rollcall calls `isProgressing`, and waits another `timeoutMs` if it returns true, up to ten
   * minutes in all. Return true if more of the reply has arrived since the last call.
   */
  extendWhile?(isProgressing: () => boolean): void;
}

/**
 * Keeps the states of objects, and decides whose saves count: also when two nodes think that an object is theirs, that is all that
 * its state depends on. `memoryObjects`, `fileObjects`, `redisObjects`, `postgresObjects`, `s3Objects`, or one of your own.
 *
 * Any method may reject when the store cannot be reached. Then nobody knows whether it has happened, and it may happen later.
 */
export interface ObjectStore {
  /**
   * Takes the object over and reads it, in one step: from then on no save with an earlier `turn` is accepted.
   *
   * @param token of the lease under which strict objects run. `superseded`: somebody has claimed it with a higher one
   */
  claim(id: ObjectId, token: bigint | undefined, request?: StoreRequest): Promise<Claimed | "superseded">;
  /**
   * @param seq counts the saves of one turn, from 1. One with a lower number than the last is `superseded`; the same one again is
   *   accepted, so that a save can be repeated
   * @param record undefined: the object has no state any more. Its next `turn` is higher all the same
   */
  save(
    id: ObjectId,
    turn: bigint,
    seq: number,
    record: ObjectRecord | undefined,
    request?: StoreRequest,
  ): Promise<"saved" | "superseded">;
  /** The objects of a shard whose alarm is due before that time, the earliest first. */
  due(
    type: string,
    shard: number,
    beforeMs: number,
    limit: number,
    request?: StoreRequest,
  ): Promise<readonly { readonly key: Key; readonly atMs: number }[]>;
  /**
   * The shards of a type that have an alarm due before that time. It may name too many, but never too few. Without this method,
   * `due` is called for each of the 1,024 shards.
   */
  dueShards?(type: string, beforeMs: number, request?: StoreRequest): Promise<readonly number[]>;
}
