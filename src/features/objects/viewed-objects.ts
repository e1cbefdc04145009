import { type Clock, monotonicNow } from "../../kernel/clock.ts";
import { sumOf } from "../../kernel/gauges.ts";
import { getOrCreate } from "../../kernel/get-or-create.ts";
import type { ObjectCounts } from "./counts.ts";
import { LruList } from "./lru-list.ts";
import type { Evictable } from "./memory.ts";

/** An object is also unwatched between two requests of a watch, so it must have been unused for this long. */
const UNUSED_MS = 1_000;

/**
 * The objects that were watched but never changed, and have no watch now. Browsers can start any number of them, so they make room
 * for all others, even if they have no store.
 */
export class ViewedObjects {
  readonly byType = new Map<string, LruList<Evictable>>();
  readonly #clock: Clock;
  readonly #counts: ObjectCounts;

  constructor(clock: Clock, counts: ObjectCounts) {
    this.#clock = clock;
    this.#counts = counts;
  }

  get bytes(): number {
    return this.byType.size === 0 ? 0 : sumOf(this.byType.values(), ({ bytes }) => bytes);
  }

  countOf(type: string): number {
    return this.byType.get(type)?.size ?? 0;
  }

  markUsed(type: string, entry: Evictable): void {
    getOrCreate(this.byType, type, () => new LruList()).push(entry);
  }

  /** Starts to stop the type's least recently used object. @returns true if it is stopping */
  evictOne(type: string): boolean {
    const list = this.byType.get(type);
    const entry = list?.oldest;
    if (entry === undefined || entry.usedAtMs > monotonicNow(this.#clock) - UNUSED_MS) return false;
    const isStopping = entry.evict();
    if (isStopping) this.#counts.evictions += 1;
    else list?.push(entry);
    return isStopping;
  }
}
