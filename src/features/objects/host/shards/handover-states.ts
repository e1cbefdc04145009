import type { Evictable, ObjectMemory } from "../../eviction/object-memory.ts";
import type { ObjectRecord } from "../../store.ts";
import { isViewed } from "../activation/record.ts";

/** Estimated memory of one entry besides its key and state bytes. */
const ENTRY_BYTES = 512;

/** Records of objects without a store, each with its key string. */
export type HandoverRecords = readonly (readonly [string, ObjectRecord])[];

interface HandoverEntry {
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

  keysOf(shard: number): Iterable<string> {
    return this.#shards.get(shard)?.keys() ?? [];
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

  /** Removes the states of a shard, and returns them. */
  takeShard(shard: number): HandoverRecords {
    const shardStates = [...(this.#shards.get(shard) ?? [])];
    for (const [text] of shardStates) this.delete(shard, text);
    return shardStates.flatMap(([text, { records }]) => records.map((record) => [text, record] as const));
  }

  /** Removes the states that arrived at or before `beforeMs`, and returns their number. */
  expire(beforeMs: number, isKept: (shard: number) => boolean): number {
    let expired = 0;
    for (const [shard, shardStates] of this.#shards) {
      if (isKept(shard)) continue;
      for (const [text, { atMs }] of shardStates) {
        if (atMs > beforeMs) continue;
        this.delete(shard, text);
        expired += 1;
      }
    }
    return expired;
  }

  clear(): void {
    this.expire(Number.POSITIVE_INFINITY, () => false);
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
