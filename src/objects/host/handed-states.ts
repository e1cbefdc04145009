import type { ObjectMemory } from "../memory.ts";
import type { ObjectRecord } from "../store.ts";

/** The memory of one handed state besides its key and its bytes. */
const ENTRY_BYTES = 512;

/** States that are in no store, by the texts of their keys. */
export type HandedRecords = readonly (readonly [string, ObjectRecord])[];

interface Handed {
  /** Several after a network split, if they can be merged. */
  readonly records: readonly ObjectRecord[];
  readonly atMs: number;
  readonly bytes: number;
}

/** States of objects without a store that do not run: from a node that left, or from an earlier activation. Kept until a call comes. */
export class HandedStates {
  readonly #memory: ObjectMemory;
  readonly #shards = new Map<number, Map<string, Handed>>();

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
    const handed = this.#shards.get(shard) ?? new Map<string, Handed>();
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
  takeShard(shard: number): HandedRecords {
    const handed = [...(this.#shards.get(shard) ?? [])];
    for (const [text] of handed) this.delete(shard, text);
    return handed.flatMap(([text, { records }]) => records.map((record) => [text, record] as const));
  }

  /** Removes the states that came until `beforeMs`. */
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
