import type { ObjectMemory } from "../memory.ts";
import type { ObjectRecord } from "../store.ts";

/** Estimated memory of one entry besides its key and state bytes. */
const ENTRY_BYTES = 512;

/** Records of objects without a store, each with its key string. */
export type HandoverRecords = readonly (readonly [string, ObjectRecord])[];

interface HandoverEntry {
  /** There can be several after a network split, if the type has `merge`. */
  readonly records: readonly ObjectRecord[];
  readonly atMs: number;
  readonly bytes: number;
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

  get(shard: number, text: string): readonly ObjectRecord[] {
    return this.#shards.get(shard)?.get(text)?.records ?? [];
  }

  set(shard: number, text: string, records: readonly ObjectRecord[], atMs: number): void {
    const handed = this.#shards.get(shard) ?? new Map<string, HandoverEntry>();
    const bytes = records.reduce((sum, { state }) => sum + ENTRY_BYTES + state.length, text.length);
    this.#count(bytes - (handed.get(text)?.bytes ?? 0));
    handed.set(text, { records, atMs, bytes });
    this.#shards.set(shard, handed);
  }

  delete(shard: number, text: string): void {
    const handed = this.#shards.get(shard);
    const entry = handed?.get(text);
    if (handed === undefined || entry === undefined) return;
    this.#count(-entry.bytes);
    handed.delete(text);
    if (handed.size === 0) this.#shards.delete(shard);
  }

  /** Removes the states of a shard, and returns them. */
  takeShard(shard: number): HandoverRecords {
    const handed = [...(this.#shards.get(shard) ?? [])];
    for (const [text] of handed) this.delete(shard, text);
    return handed.flatMap(([text, { records }]) => records.map((record) => [text, record] as const));
  }

  /** Removes the states that arrived at or before `beforeMs`. */
  expire(beforeMs: number, isKept: (shard: number) => boolean): void {
    for (const [shard, handed] of this.#shards) {
      if (isKept(shard)) continue;
      for (const [text, { atMs }] of handed) if (atMs <= beforeMs) this.delete(shard, text);
    }
  }

  clear(): void {
    this.expire(Number.POSITIVE_INFINITY, () => false);
  }

  #count(bytes: number): void {
    this.#memory.storelessBytes += bytes;
    this.#memory.add(bytes);
  }
}
