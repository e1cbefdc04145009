import { evictOldest } from "../../../kernel/evict-oldest.ts";
import type { Claimed, Key, KeyPage, KeyQuery, ObjectId, ObjectRecord, ObjectStore } from "../store.ts";
import { checkType, decodeKey, encodeId } from "./id.ts";
import { KeyOrder, type KeyPlace } from "./memory-key-order.ts";

/**
 * Maximum number of claims remembered for objects without a state, so that reading unknown keys cannot fill the memory. If a
 * forgotten object is still active, its next save is refused and it restarts.
 */
const MAX_EMPTY = 100_000;

/** The stored data of one object. */
interface Entry {
  readonly turn: bigint;
  readonly seq: number;
  /** The highest fencing token that the object was claimed with. */
  readonly token: bigint;
  readonly record: ObjectRecord | undefined;
  /** The shard under which the object's alarm is indexed. */
  readonly shard: number;
}

/**
 * Keeps the states of objects in the memory of this process, for tests and single-process programs. Pass the same store to all
 * nodes that share the objects.
 */
export function memoryObjects(): ObjectStore {
  return new MemoryObjects();
}

class MemoryObjects implements ObjectStore {
  /** One claim counter for all objects, so that forgetting an object cannot cause a `turn` to be reused. */
  #turn = 0n;
  readonly #withState = new Map<string, Entry>();
  /** Objects without a state, in the order in which they were claimed or deleted. */
  readonly #withoutState = new Map<string, Entry>();
  /** Alarm times by type, then shard, then key. */
  readonly #alarms = new Map<string, Map<number, Map<string, number>>>();
  readonly #orders = new Map<string, KeyOrder>();
  readonly #places = new Map<string, KeyPlace>();

  async claim(id: ObjectId, token: bigint | undefined): Promise<Claimed | "superseded"> {
    const text = textOf(id);
    const former = this.#find(text);
    const highest = former?.token ?? 0n;
    if (token !== undefined && token < highest) return "superseded";
    this.#turn += 1n;
    const record = former?.record;
    this.#put(id, text, { turn: this.#turn, seq: 0, token: token ?? highest, record, shard: id.shard });
    return { turn: this.#turn, record: copyOf(record) };
  }

  async save(
    id: ObjectId,
    turn: bigint,
    seq: number,
    record: ObjectRecord | undefined,
  ): Promise<"saved" | "superseded"> {
    const text = textOf(id);
    const former = this.#find(text);
    if (former?.turn !== turn || seq < former.seq) return "superseded";
    this.#put(id, text, { ...former, seq, record: copyOf(record), shard: id.shard });
    return "saved";
  }

  async due(
    type: string,
    shard: number,
    beforeMs: number,
    limit: number,
  ): Promise<readonly { readonly key: Key; readonly atMs: number }[]> {
    const alarms = this.#alarms.get(checkType(type))?.get(shard) ?? [];
    return [...alarms]
      .filter(([, atMs]) => atMs < beforeMs)
      .sort(([, one], [, other]) => one - other)
      .slice(0, limit)
      .map(([key, atMs]) => ({ key: decodeKey(key), atMs }));
  }

  async dueShards(type: string, beforeMs: number): Promise<readonly number[]> {
    return [...(this.#alarms.get(checkType(type)) ?? [])]
      .filter(([, alarms]) => [...alarms.values()].some((atMs) => atMs < beforeMs))
      .map(([shard]) => shard);
  }

  async list(type: string, query: KeyQuery): Promise<KeyPage> {
    return this.#orders.get(checkType(type))?.page(query) ?? { keys: [] };
  }

  async read(id: ObjectId): Promise<ObjectRecord | undefined> {
    return copyOf(this.#withState.get(textOf(id))?.record);
  }

  #find(text: string): Entry | undefined {
    return this.#withState.get(text) ?? this.#withoutState.get(text);
  }

  #put(id: ObjectId, text: string, entry: Entry): void {
    const former = this.#withState.get(text);
    if (former?.record?.alarmMs !== undefined) this.#setAlarm(id, former.shard, undefined);
    if (entry.record?.alarmMs !== undefined) this.#setAlarm(id, entry.shard, entry.record.alarmMs);
    if ((former === undefined) !== (entry.record === undefined)) this.#toggleListed(id, text);
    this.#withoutState.delete(text);
    if (entry.record === undefined) {
      this.#withState.delete(text);
      this.#withoutState.set(text, entry);
      evictOldest(this.#withoutState, MAX_EMPTY);
    } else this.#withState.set(text, entry);
  }

  #toggleListed(id: ObjectId, text: string): void {
    const order = this.#orders.get(id.type) ?? new KeyOrder();
    this.#orders.set(id.type, order);
    const place = this.#places.get(text);
    if (place === undefined) this.#places.set(text, order.add(encodeId(id).key));
    else {
      order.remove(place);
      this.#places.delete(text);
    }
  }

  #setAlarm(id: ObjectId, shard: number, atMs: number | undefined): void {
    const { key, type } = encodeId(id);
    const shards = this.#alarms.get(type) ?? new Map<number, Map<string, number>>();
    const alarms = shards.get(shard) ?? new Map<string, number>();
    if (atMs === undefined) alarms.delete(key);
    else alarms.set(key, atMs);
    if (alarms.size === 0) shards.delete(shard);
    else shards.set(shard, alarms);
    if (shards.size === 0) this.#alarms.delete(type);
    else this.#alarms.set(type, shards);
  }
}

function textOf(id: ObjectId): string {
  const { key, type } = encodeId(id);
  return `${type}\0${key}`;
}

/** Copies a record, so that callers never share memory with the store. */
function copyOf(record: ObjectRecord | undefined): ObjectRecord | undefined {
  return record && { ...record, state: new Uint8Array(record.state) };
}
