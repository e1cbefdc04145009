import { type DueEntry, DueHeap } from "../kernel/collections/due-heap.ts";
import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import { HashTable } from "../kernel/collections/hash-table.ts";
import type { NodeId } from "../kernel/ids.ts";

/** Its due time in the heap is a log position. */
interface LogWaiter<K> extends DueEntry {
  readonly key: K;
  readonly owner: NodeId;
}

/** Keys that each wait for a position in a node's log. When a log advances, only the keys that it has reached are visited. */
export class LogWaiters<K extends string | number> {
  readonly #byKey = new HashTable<K, LogWaiter<K>>();
  readonly #byOwner = new Map<NodeId, DueHeap<LogWaiter<K>>>();

  get size(): number {
    return this.#byKey.size;
  }

  owners(): Iterable<NodeId> {
    return this.#byOwner.keys();
  }

  /** Replaces what the key waited for before. */
  set(key: K, owner: NodeId, position: number): void {
    this.delete(key);
    const waiter = { key, owner, dueAtMs: position, heapIndex: -1 };
    this.#byKey.set(key, waiter);
    getOrCreate(this.#byOwner, owner, () => new DueHeap<LogWaiter<K>>(hasLowerKey)).add(waiter);
  }

  delete(key: K): void {
    const waiter = this.size === 0 ? undefined : this.#byKey.get(key);
    if (waiter === undefined) return;
    this.#byKey.delete(key);
    const heap = this.#byOwner.get(waiter.owner);
    heap?.remove(waiter);
    if (heap?.size === 0) this.#byOwner.delete(waiter.owner);
  }

  /** Removes and returns the keys that wait for this position of the log, or an earlier one. */
  takeReached(owner: NodeId, position: number): K[] {
    const keys: K[] = [];
    const heap = this.#byOwner.get(owner);
    while (heap?.first !== undefined && heap.first.dueAtMs <= position) {
      keys.push(heap.first.key);
      this.delete(heap.first.key);
    }
    return keys;
  }
}

function hasLowerKey<K>(waiter: LogWaiter<K>, other: LogWaiter<K>): boolean {
  return waiter.key < other.key;
}
