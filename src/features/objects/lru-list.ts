export interface LruEntry<T extends LruEntry<T>> {
  older: T | undefined;
  newer: T | undefined;
  list: LruList<T> | undefined;
  readonly bytes: number;
}

/** A linked list of entries, least recently used first. An entry is in at most one list. */
export class LruList<T extends LruEntry<T>> {
  oldest: T | undefined;
  newest: T | undefined;
  /** The total size of the entries. An entry whose size changes must update it. */
  bytes = 0;
  size = 0;

  /** Makes the entry the newest of this list, wherever it was. */
  push(entry: T): void {
    if (this.newest === entry) return;
    entry.list?.remove(entry);
    entry.list = this;
    entry.older = this.newest;
    if (this.newest === undefined) this.oldest = entry;
    else this.newest.newer = entry;
    this.newest = entry;
    this.bytes += entry.bytes;
    this.size += 1;
  }

  remove(entry: T): void {
    const { newer, older } = entry;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    entry.older = undefined;
    entry.newer = undefined;
    entry.list = undefined;
    this.bytes -= entry.bytes;
    this.size -= 1;
  }
}
