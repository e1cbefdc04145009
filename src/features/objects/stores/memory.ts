import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../../kernel/collections/hash-table.ts";
import { type Linked, LinkedList } from "../../../kernel/collections/linked-list.ts";
import { keepClassNames } from "../../../kernel/errors/class-names.ts";
import type { Claimed, Key, KeyPage, KeyQuery, ObjectId, ObjectRecord, ObjectStore } from "../store.ts";
import { checkType, decodeKey, encodeId } from "./id.ts";
import { KeyOrder, type KeyPlace } from "./memory-key-order.ts";

/**
 * Maximum number of claims remembered for objects without a state, so that reading unknown keys cannot fill the memory. If a
 * forgotten object is still active, its next save is refused and it restarts.
 */
const MAX_EMPTY = 100_000;

/** The stored data of one object. */
interface Entry extends Linked<Entry> {
  readonly table: TypeTable;
  /** As JSON. */
  readonly key: string;
  turn: bigint;
  seq: number;
  /** The highest fencing token that the object was claimed with. */
  token: bigint;
  record: ObjectRecord | undefined;
  /** The shard under which the object's alarm is indexed. */
  shard: number;
  /** Set while the object has a state. */
  place: KeyPlace | undefined;
}

class TypeTable {
  readonly entries = new HashTable<string, Entry>();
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
  readonly #withoutState = new LinkedList<Entry>();

  async claim(id: ObjectId, token: bigint | undefined): Promise<Claimed | "superseded"> {
    const { key, type } = encodeId(id);
    const table = getOrCreate(this.#types, type, () => new TypeTable());
    const former = table.entries.get(key);
    if (token !== undefined && token < (former?.token ?? 0n)) return "superseded";
    const entry = former ?? addEntry(table, key);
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

  #find(id: ObjectId): Entry | undefined {
    const { key, type } = encodeId(id);
    return this.#types.get(type)?.entries.get(key);
  }

  #put(entry: Entry, shard: number, record: ObjectRecord | undefined): void {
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

function addEntry(table: TypeTable, key: string): Entry {
  const entry = {
    older: undefined,
    newer: undefined,
    list: undefined,
    table,
    key,
    turn: 0n,
    seq: 0,
    token: 0n,
    record: undefined,
    shard: 0,
    place: undefined,
  };
  table.entries.set(key, entry);
  return entry;
}

/** Copies a record, so that callers never share memory with the store. */
function copyOf(record: ObjectRecord | undefined): ObjectRecord | undefined {
  return record && { ...record, state: new Uint8Array(record.state) };
}

// A hot reload compares stores by the names of their classes.
keepClassNames({ MemoryObjects });
