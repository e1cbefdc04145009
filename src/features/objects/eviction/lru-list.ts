import { type Linked, LinkedList } from "../../../kernel/collections/linked-list.ts";

/** An object with a store, or one that was only viewed. */
export interface Evictable extends Linked<Evictable> {
  list: LruList | undefined;
  readonly bytes: number;
  /** True if the object's process holds a name or is in a group. It loses those when it stops, and nothing starts it again. */
  readonly hasEntries: boolean;
  readonly hasOnStop: boolean;
  /** On the monotonic clock. */
  readonly usedAtMs: number;
  /** Starts to stop the object if it is idle. @returns true if the object is stopping */
  evict(): boolean;
}

/** A linked list of entries, least recently used first. */
export class LruList extends LinkedList<Evictable> {
  /** The total size of the entries. An entry whose size changes must update it. */
  bytes = 0;

  override push(entry: Evictable): void {
    if (this.newest === entry) return;
    super.push(entry);
    this.bytes += entry.bytes;
  }

  override remove(entry: Evictable): boolean {
    if (entry.list === this) this.bytes -= entry.bytes;
    return super.remove(entry);
  }
}
