export interface Linked<T extends Linked<T>> {
  older: T | undefined;
  newer: T | undefined;
  list: LinkedList<T> | undefined;
}

/**
 * A list of entries that hold their own links, oldest first. An entry is in at most one list. Use it instead of a `Set` of short-lived
 * entries, whose abandoned storage keeps them alive until a full garbage collection.
 */
export class LinkedList<T extends Linked<T>> {
  oldest: T | undefined;
  newest: T | undefined;
  size = 0;

  /** Makes the entry the newest of this list, wherever it was. */
  push(entry: T): void {
    entry.list?.remove(entry);
    entry.list = this;
    entry.older = this.newest;
    if (this.newest === undefined) this.oldest = entry;
    else this.newest.newer = entry;
    this.newest = entry;
    this.size += 1;
  }

  /** Returns false if the entry is not in this list. */
  remove(entry: T): boolean {
    const { list, newer, older } = entry;
    if (list !== this) return false;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    entry.older = undefined;
    entry.newer = undefined;
    entry.list = undefined;
    this.size -= 1;
    return true;
  }

  /** A loop may remove its current entry, but no later one. */
  *[Symbol.iterator](): IterableIterator<T> {
    for (let entry = this.oldest; entry !== undefined; ) {
      const { newer } = entry;
      yield entry;
      entry = newer;
    }
  }
}
