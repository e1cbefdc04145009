/**
 * An object's key: at most 512 bytes, and at most 512 strings. The strings of an array key are never joined, so a separator inside
 * one cannot forge another object's key.
 */
export type Key = string | readonly string[];

/** Identifies an object in a store. */
export interface ObjectId {
  readonly type: string;
  readonly key: Key;
  /** Derived from the type and key. Alarms are looked up by shard. */
  readonly shard: number;
}

/** The data that a store keeps for one object. */
export interface ObjectRecord {
  /** The `version` of the definition that wrote the state. */
  readonly version: number;
  /** When the object's alarm is due, in milliseconds since 1970. */
  readonly alarmMs?: number | undefined;
  /** The encoded state, at most 64 MiB. Opaque to the store. */
  readonly state: Uint8Array;
}

/** The result of a successful `claim`. */
export interface Claimed {
  /** The claim number, which was never issued before for this object. Only saves with the latest `turn` are accepted. */
  readonly turn: bigint;
  /** Undefined if the object has no stored state. */
  readonly record?: ObjectRecord | undefined;
}

/** Selects a page of the keys that have a state. */
export interface KeyQuery {
  /** Only keys that start with this. Of an array key, the first string counts. */
  readonly prefix: string;
  /** `next` of the previous page. */
  readonly after?: string | undefined;
  /** The most keys on the page. */
  readonly limit: number;
}

/** One page of the keys that have a state. */
export interface KeyPage {
  /** May be short or empty although `next` is set. */
  readonly keys: readonly Key[];
  /** The cursor of the next page. Undefined on the last one. */
  readonly next?: string | undefined;
  /** One message for each stored object whose key cannot be read. */
  readonly unreadable?: readonly string[] | undefined;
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
 * Stores the states of objects, and fences their saves. If two nodes both think that they own an object, the store alone decides
 * whose saves count. Use `memoryObjects`, `fileObjects`, `redisObjects`, `postgresObjects`, `s3Objects`, or your own
 * implementation.
 *
 * Any method may reject if the store is unreachable. The operation may then have happened, or may still happen later.
 *
 * Rollcall's own stores accept keys of up to 1,024 bytes as JSON, and type names of up to 512 bytes. If you call their methods
 * without a `request`, they time out after 10 s plus 1 s per MB saved.
 *
 * A store that wraps another must forward each method's last argument, `request`, which says how long Rollcall waits.
 *
 * To test the store, a new host may claim the key `rollcall.store-probe` without saving. The store may reject that key.
 */
export interface ObjectStore {
  /**
   * Atomically takes over the object and reads its record. From then on, saves with an earlier `turn` are rejected.
   *
   * @param token the fencing token of a strict object's lease. The result is `superseded` if the object was claimed with a higher
   * one
   */
  claim(id: ObjectId, token: bigint | undefined, request?: StoreRequest): Promise<Claimed | "superseded">;
  /**
   * Writes an object's record. The result is `superseded` if `turn` is not that of the latest claim.
   *
   * @param seq numbers the saves of one `turn`, from 1. A lower number than the last is `superseded`. The same number is accepted
   * again, so that a save can be retried
   * @param record undefined deletes the state. The object's next `turn` must still be higher
   */
  save(
    id: ObjectId,
    turn: bigint,
    seq: number,
    record: ObjectRecord | undefined,
    request?: StoreRequest,
  ): Promise<"saved" | "superseded">;
  /** Returns the objects of a shard whose alarm is due before `beforeMs`, earliest first. */
  due(
    type: string,
    shard: number,
    beforeMs: number,
    limit: number,
    request?: StoreRequest,
  ): Promise<readonly { readonly key: Key; readonly atMs: number }[]>;
  /**
   * Returns the shards of a type that have an alarm due before `beforeMs`. It may return extra shards, but must not miss any.
   * Hosts search every 30 s, or every hour for a type without `onAlarm`.
   * Without this method, `due` is called for each of the 1,024 shards.
   */
  dueShards?(type: string, beforeMs: number, request?: StoreRequest): Promise<readonly number[]>;
  /**
   * Returns a page of the keys that have a state, in any order. The pages together must have every key that had a state all the
   * while. Only `node.states()` needs this method and `read`.
   */
  list?(type: string, query: KeyQuery, request?: StoreRequest): Promise<KeyPage>;
  /** Returns an object's record without claiming it, or undefined if it has no state. */
  read?(id: ObjectId, request?: StoreRequest): Promise<ObjectRecord | undefined>;
}
