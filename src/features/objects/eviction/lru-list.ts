import { type Linked, LinkedList } from "../../../kernel/collections/linked-list.ts";

export interface LruEntry<T extends LruEntry<T>> extends Linked<T> {
  list: LruList<T> | undefined;
  readonly bytes: number;
}

/** A linked list of entries, least recently used first. */
export class LruList<T extends LruEntry<T>> extends LinkedList<T> {
  /** The total size of the entries. An entry whose size changes must update it. */
  bytes = 0;

  override push(entry: T): void {
    if (this.newest === entry) return;
    super.push(entry);
    this.bytes += entry.bytes;
  }

  override remove(entry: T): boolean {
    if (entry.list === this) this.bytes -= entry.bytes;
    return super.remove(entry);
  }
}
