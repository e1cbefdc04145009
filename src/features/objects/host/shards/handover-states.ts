import type { Evictable } from "../../eviction/lru-list.ts";
import type { ObjectMemory } from "../../eviction/object-memory.ts";
import type { HandoverFields } from "../../messages.ts";
import { shardOfObject } from "../../shards.ts";
import type { Key, ObjectRecord } from "../../store.ts";
import type { Answers } from "../activation/answers.ts";
import { asViewed, isViewed } from "../activation/record.ts";
import { isRemnant, packRemnant, remnantText } from "../activation/remnant.ts";
import type { HostSettings } from "../host-settings.ts";

/** Estimated memory of one entry besides its key and state bytes. */
const ENTRY_BYTES = 512;

/** Records of objects without a store, each with its key string. */
export type HandoverRecords = HandoverFields["records"];

/** Returns the shard in which this host looks for a key, or `found` if its `together` refuses the key. */
export function shardOrElse(
  { definition, type }: Pick<HostSettings, "definition" | "type">,
  key: Key,
  found: number,
): number {
  try {
    return shardOfObject(type, definition, Object.freeze(key));
  } catch {
    // Each call to the object reports the error.
    return found;
  }
}

export interface HandoverEntry {
  /** There can be several after a network split, if the type has `merge`. */
  readonly records: readonly ObjectRecord[];
  readonly atMs: number;
  readonly bytes: number;
  /** Only if the object was only viewed. */
  readonly evictable: Evictable | undefined;
}

/**
 * Holds the states of inactive objects without a store until their next call. They come from a handover or an earlier activation.
 */
export class HandoverStates {
  readonly #memory: ObjectMemory;
  readonly #shards = new Map<number, Map<string, HandoverEntry>>();

  constructor(memory: ObjectMemory) {
    this.#memory = memory;
  }

  get isEmpty(): boolean {
    return this.#shards.size === 0;
  }

  /** Number of objects that have a state here. */
  get size(): number {
    return [...this.#shards.values()].reduce((sum, states) => sum + states.size, 0);
  }

  get(shard: number, text: string): readonly ObjectRecord[] {
    return this.#shards.get(shard)?.get(text)?.records ?? [];
  }

  /** Returns the state of an object, or else its remnant. */
  recordOf(shard: number, text: string): ObjectRecord | undefined {
    return this.get(shard, text)[0] ?? this.get(shard, remnantText(text)).at(-1);
  }

  /** Returns the keys of the states, without those of remnants. */
  keysOf(shard: number): readonly string[] {
    return [...this.entriesOf(shard)].flatMap(([text, { records }]) => (isRemnant(records[0]) ? [] : text));
  }

  entriesOf(shard: number): Iterable<readonly [text: string, entry: HandoverEntry]> {
    return this.#shards.get(shard) ?? [];
  }

  /** Keeps the ids of a deleted state. They may be evicted, so that they never take the room of a new object. */
  keepIds(shard: number, text: string, answers: Answers, atMs: number): void {
    if (answers !== undefined)
      this.set(shard, remnantText(text), [asViewed({ version: 1, state: packRemnant(answers) })], atMs);
  }

  set(shard: number, text: string, records: readonly ObjectRecord[], atMs: number): void {
    const shardStates = this.#shards.get(shard) ?? new Map<string, HandoverEntry>();
    const bytes = records.reduce((sum, { state }) => sum + ENTRY_BYTES + state.length, text.length);
    const previous = shardStates.get(text);
    previous?.evictable?.list?.remove(previous.evictable);
    this.#count(bytes - (previous?.bytes ?? 0));
    const evictable = records.every(isViewed) ? this.#markViewed(shard, text, bytes, atMs) : undefined;
    shardStates.set(text, { records, atMs, bytes, evictable });
    this.#shards.set(shard, shardStates);
  }

  delete(shard: number, text: string): void {
    const shardStates = this.#shards.get(shard);
    const entry = shardStates?.get(text);
    if (shardStates === undefined || entry === undefined) return;
    entry.evictable?.list?.remove(entry.evictable);
    this.#count(-entry.bytes);
    shardStates.delete(text);
    if (shardStates.size === 0) this.#shards.delete(shard);
  }

  takeShard(shard: number, matches = (_text: string, _record: ObjectRecord) => true): HandoverRecords {
    const shardStates = [...this.entriesOf(shard)].filter(([text, { records }]) =>
      records.every((record) => matches(text, record)),
    );
    for (const [text] of shardStates) this.delete(shard, text);
    return shardStates.flatMap(([text, { records }]) => records.map((record) => [text, record] as const));
  }

  clear(): void {
    for (const shard of this.#shards.keys()) this.takeShard(shard);
  }

  #markViewed(shard: number, text: string, bytes: number, usedAtMs: number): Evictable {
    const evict = (): boolean => {
      this.delete(shard, text);
      return true;
    };
    const entry = {
      older: undefined,
      newer: undefined,
      list: undefined,
      bytes,
      usedAtMs,
      hasEntries: false,
      hasOnStop: false,
      evict,
    };
    this.#memory.viewed.handed.push(entry);
    return entry;
  }

  #count(bytes: number): void {
    this.#memory.storelessBytes += bytes;
    this.#memory.add(bytes);
  }
}
