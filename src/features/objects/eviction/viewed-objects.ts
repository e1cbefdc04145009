import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { sumOf } from "../../../kernel/telemetry/gauges.ts";
import { type Clock, monotonicNow } from "../../../kernel/time/clock.ts";
import type { ObjectCounts } from "../counts.ts";
import { type Evictable, LruList } from "./lru-list.ts";

/** An object is also unwatched between two requests of a watch, so it must have been unused for this long. */
const UNUSED_MS = 1_000;

const ALWAYS = (_entry: Evictable): boolean => true;

/**
 * The objects that were watched but never changed, and have no watch now. Browsers can start any number of them, so they make room
 * for all others. One without a store loses its initial state, which may be random, so it goes only to prevent a refusal.
 */
export class ViewedObjects {
  /** Handed-over states whose objects have not started here. */
  readonly handed = new LruList();
  /** Evicted objects without a store that have not stopped yet. */
  readonly stopping = new LruList();
  readonly #stored = new Map<string, LruList>();
  readonly #storeless = new Map<string, LruList>();
  readonly #clock: Clock;
  readonly #counts: ObjectCounts;

  constructor(clock: Clock, counts: ObjectCounts) {
    this.#clock = clock;
    this.#counts = counts;
  }

  get lists(): readonly LruList[] {
    return [...this.#stored.values(), ...this.#storeless.values(), this.handed, this.stopping];
  }

  get storedBytes(): number {
    return this.#stored.size === 0 ? 0 : sumOf(this.#stored.values(), ({ bytes }) => bytes);
  }

  get storelessBytes(): number {
    return sumOf(this.#storeless.values(), ({ bytes }) => bytes) + this.handed.bytes + this.stopping.bytes;
  }

  countOf(type: string): number {
    return (this.#stored.get(type)?.size ?? 0) + (this.#storeless.get(type)?.size ?? 0);
  }

  markUsed(type: string, entry: Evictable, isStored: boolean): void {
    getOrCreate(isStored ? this.#stored : this.#storeless, type, () => new LruList()).push(entry);
  }

  /** Starts to stop the type's least recently used object. @returns true if it is stopping */
  evictOne(type: string): boolean {
    return this.#evictOldest(this.#stored.get(type)) || this.#evictOldest(this.#storeless.get(type));
  }

  /** Evicts up to `max` objects, while that is needed. @returns true if any is stopping */
  evict(kind: "stored" | "storeless", max: number, isNeeded: () => boolean, mayStop = ALWAYS): boolean {
    if (!isNeeded()) return false;
    let evicted = 0;
    for (const list of kind === "stored" ? this.#stored.values() : [this.handed, ...this.#storeless.values()])
      while (evicted < max && isNeeded() && this.#evictOldest(list, mayStop)) evicted += 1;
    return evicted > 0;
  }

  #evictOldest(list: LruList | undefined, mayStop = ALWAYS): boolean {
    const entry = list?.oldest;
    if (entry === undefined || entry.usedAtMs > monotonicNow(this.#clock) - UNUSED_MS) return false;
    if (!mayStop(entry)) return false;
    const isStopping = entry.evict();
    if (isStopping) this.#counts.evictions += 1;
    else list?.push(entry);
    return isStopping;
  }
}
