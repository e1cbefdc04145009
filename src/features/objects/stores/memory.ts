import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../../kernel/collections/hash-table.ts";
import { type Linked, LinkedList } from "../../../kernel/collections/linked-list.ts";
import { lowerBound } from "../../../kernel/collections/lower-bound.ts";
import { keepClassNames } from "../../../kernel/errors/class-names.ts";
import type { Claimed, Key, KeyPage, KeyQuery, ObjectId, ObjectRecord, ObjectStore } from "../store.ts";
import { checkType, decodeKey, encodeId, hasPrefix } from "./id.ts";

/**
 * Maximum number of claims remembered for objects without a state, so that reading unknown keys cannot fill the memory. If a
 * forgotten object is still active, its next save is refused and it restarts.
 */
const MAX_EMPTY = 100_000;
/** A page looks at no more keys than this, so that it stays cheap if few have the prefix. */
const MAX_KEYS = 20_000;

class StoredObject implements Linked<StoredObject> {
  older: StoredObject | undefined;
  newer: StoredObject | undefined;
  list: LinkedList<StoredObject> | undefined;
  turn = 0n;
  seq = 0;
  /** The highest fencing token that the object was claimed with. */
  token = 0n;
  record: ObjectRecord | undefined;
  /** The shard under which the object's alarm is indexed. */
  shard = 0;
  /** Set while the object has a state. */
  place: KeyPlace | undefined;

  /** @param key as JSON */
  constructor(
    readonly table: TypeTable,
    readonly key: string,
  ) {}
}

interface KeyPlace {
  readonly number: number;
  /** The key as JSON. Undefined once its state is deleted. */
  key: string | undefined;
}

/** The keys of one type, in the order in which they got a state. A page starts with a binary search. */
export class KeyOrder {
  #places: KeyPlace[] = [];
  #last = 0;
  #removed = 0;

  add(key: string): KeyPlace {
    this.#last += 1;
    const place = { number: this.#last, key };
    this.#places.push(place);
    return place;
  }

  remove(place: KeyPlace): void {
    place.key = undefined;
    this.#removed += 1;
    if (this.#removed * 2 < this.#places.length) return;
    this.#places = this.#places.filter(({ key }) => key !== undefined);
    this.#removed = 0;
  }

  page({ after, limit, prefix }: KeyQuery): KeyPage {
    const places = this.#places;
    const start = lowerBound(places, ({ number }) => number <= Number(after ?? 0));
    const keys: Key[] = [];
    let index = start;
    for (; index < places.length && index < start + MAX_KEYS && keys.length < limit; index += 1) {
      const text = places[index]?.key;
      const key = text === undefined ? undefined : decodeKey(text);
      if (key !== undefined && hasPrefix(key, prefix)) keys.push(key);
    }
    return { keys, next: index < places.length ? `${places[index - 1]?.number}` : undefined };
  }
}

class TypeTable {
  readonly entries = new HashTable<string, StoredObject>();
  readonly order = new KeyOrder();
  /** Alarm times by shard, then key. */
  readonly alarms = new Map<number, Map<string, number>>();
}

/**
 * Keeps the states of objects in the memory of this process, for tests and single-process programs. Pass the same store to all
 * nodes that share the objects.
 * Its states do not count towards `limits.objectBytes`.
 */
export function memoryObjects(): ObjectStore {
  return new MemoryObjects();
}

export function isMemoryStore(store: ObjectStore): boolean {
  return store instanceof MemoryObjects;
}

class MemoryObjects implements ObjectStore {
  /** One claim counter for all objects, so that forgetting an object cannot cause a `turn` to be reused. */
  #turn = 0n;
  readonly #types = new Map<string, TypeTable>();
  /** In the order in which they were claimed or deleted. */
  readonly #withoutState = new LinkedList<StoredObject>();

  async claim(id: ObjectId, token: bigint | undefined): Promise<Claimed | "superseded"> {
    const { key, type } = encodeId(id);
    const table = getOrCreate(this.#types, type, () => new TypeTable());
    const former = table.entries.get(key);
    const entry = former ?? new StoredObject(table, key);
    if (token !== undefined && token < entry.token) return "superseded";
    if (former === undefined) table.entries.set(key, entry);
    this.#turn += 1n;
    entry.turn = this.#turn;
    entry.seq = 0;
    entry.token = token ?? entry.token;
    this.#put(entry, id.shard, entry.record);
    return { turn: this.#turn, record: copyOf(entry.record) };
  }

  async save(
    id: ObjectId,
    turn: bigint,
    seq: number,
    record: ObjectRecord | undefined,
  ): Promise<"saved" | "superseded"> {
    const former = this.#find(id);
    if (former?.turn !== turn || seq < former.seq) return "superseded";
    this.#put(former, id.shard, copyOf(record));
    former.seq = seq;
    return "saved";
  }

  async due(
    type: string,
    shard: number,
    beforeMs: number,
    limit: number,
  ): Promise<readonly { readonly key: Key; readonly atMs: number }[]> {
    const alarms = this.#types.get(checkType(type))?.alarms.get(shard) ?? [];
    return [...alarms]
      .filter(([, atMs]) => atMs < beforeMs)
      .sort(([, one], [, other]) => one - other)
      .slice(0, limit)
      .map(([key, atMs]) => ({ key: decodeKey(key), atMs }));
  }

  async dueShards(type: string, beforeMs: number): Promise<readonly number[]> {
    return [...(this.#types.get(checkType(type))?.alarms ?? [])]
      .filter(([, alarms]) => [...alarms.values()].some((atMs) => atMs < beforeMs))
      .map(([shard]) => shard);
  }

  async list(type: string, query: KeyQuery): Promise<KeyPage> {
    return this.#types.get(checkType(type))?.order.page(query) ?? { keys: [] };
  }

  async read(id: ObjectId): Promise<ObjectRecord | undefined> {
    return copyOf(this.#find(id)?.record);
  }

  #find(id: ObjectId): StoredObject | undefined {
    const { key, type } = encodeId(id);
    return this.#types.get(type)?.entries.get(key);
  }

  #put(entry: StoredObject, shard: number, record: ObjectRecord | undefined): void {
    const { alarms, order } = entry.table;
    const former = entry.record?.alarmMs === undefined ? undefined : alarms.get(entry.shard);
    if (former?.delete(entry.key) === true && former.size === 0) alarms.delete(entry.shard);
    if (record?.alarmMs !== undefined)
      getOrCreate(alarms, shard, () => new Map()).set(entry.key, record.alarmMs);
    if (record === undefined && entry.place !== undefined) order.remove(entry.place);
    entry.place = record && (entry.place ?? order.add(entry.key));
    entry.shard = shard;
    entry.record = record;
    if (record === undefined) this.#withoutState.push(entry);
    else this.#withoutState.remove(entry);
    const { oldest, size } = this.#withoutState;
    if (oldest === undefined || size <= MAX_EMPTY) return;
    this.#withoutState.remove(oldest);
    oldest.table.entries.delete(oldest.key);
  }
}

/** Copies a record, so that callers never share memory with the store. */
function copyOf(record: ObjectRecord | undefined): ObjectRecord | undefined {
  return record && { ...record, state: new Uint8Array(record.state) };
}

// A hot reload compares stores by the names of their classes.
keepClassNames({ MemoryObjects });
