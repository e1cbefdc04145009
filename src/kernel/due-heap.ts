/** An entry of a `DueHeap`. Its due time must not change while it is in the heap. */
export interface DueEntry {
  readonly dueAtMs: number;
  /** The entry's index in the heap, or -1 if it is not in it. Only the heap writes it. */
  heapIndex: number;
}

/** A binary heap of entries, earliest first. Adding or removing any entry costs O(log n). */
export class DueHeap<T extends DueEntry> {
  readonly #heap: T[] = [];
  readonly #winsTie: (entry: T, other: T) => boolean;

  /** @param winsTie orders entries that are due at the same time. Without it, they come in any order */
  constructor(winsTie: (entry: T, other: T) => boolean = () => false) {
    this.#winsTie = winsTie;
  }

  get size(): number {
    return this.#heap.length;
  }

  get first(): T | undefined {
    return this.#heap[0];
  }

  add(due: T): void {
    this.#heap.push(due);
    this.#siftUp(due, this.#heap.length - 1);
  }

  /** Does nothing if the entry is not in the heap. */
  remove(due: T): void {
    const index = due.heapIndex;
    if (index < 0) return;
    due.heapIndex = -1;
    const last = this.#heap.pop();
    if (last === undefined || last === due) return;
    this.#siftUp(last, index);
    this.#siftDown(last, last.heapIndex);
  }

  clear(): void {
    for (const due of this.#heap) due.heapIndex = -1;
    this.#heap.length = 0;
  }

  #isBefore(due: T, other: T): boolean {
    const { dueAtMs } = due;
    const otherMs = other.dueAtMs;
    return dueAtMs === otherMs ? this.#winsTie(due, other) : dueAtMs < otherMs;
  }

  #siftUp(due: T, start: number): void {
    let index = start;
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = this.#heap[parentIndex] as T;
      if (!this.#isBefore(due, parent)) break;
      this.#put(parent, index);
      index = parentIndex;
    }
    this.#put(due, index);
  }

  #siftDown(due: T, start: number): void {
    let index = start;
    for (;;) {
      const left = this.#heap[index * 2 + 1];
      if (left === undefined) break;
      const right = this.#heap[index * 2 + 2];
      const child = right !== undefined && this.#isBefore(right, left) ? right : left;
      if (!this.#isBefore(child, due)) break;
      const childIndex = child.heapIndex;
      this.#put(child, index);
      index = childIndex;
    }
    this.#put(due, index);
  }

  #put(due: T, index: number): void {
    this.#heap[index] = due;
    due.heapIndex = index;
  }
}
