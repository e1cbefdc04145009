/** An entry of a `DueHeap`. Its due time must not change while it is in the heap. */
export interface DueEntry {
  readonly dueAtMs: number;
  /** The entry's index in the heap, or -1 if it is not in it. Only the heap writes it. */
  heapIndex: number;
}

/** A binary heap of entries, earliest first. Adding or removing any entry costs O(log n). */
export class DueHeap<T extends DueEntry> {
  readonly #heap: T[] = [];
  /** The due time of each entry. Entries are of many classes, which makes reading their fields slow. */
  readonly #times: number[] = [];
  readonly #winsTie: (entry: T, other: T) => boolean;

  /** @param winsTie orders entries that are due at the same time. Without it, they come in any order */
  constructor(winsTie: (entry: T, other: T) => boolean = () => false) {
    this.#winsTie = winsTie;
  }

  get size(): number {
    return this.#heap.length;
  }

  get entries(): readonly T[] {
    return this.#heap;
  }

  get first(): T | undefined {
    return this.#heap[0];
  }

  add(due: T): void {
    const { dueAtMs } = due;
    this.#heap.push(due);
    this.#times.push(dueAtMs);
    this.#put(due, dueAtMs, this.#siftUp(due, dueAtMs, this.#heap.length - 1));
  }

  /** Does nothing if the entry is not in the heap. */
  remove(due: T): void {
    const index = due.heapIndex;
    if (index < 0) return;
    due.heapIndex = -1;
    const last = this.#heap.pop();
    const lastMs = this.#times.pop() as number;
    if (last === undefined || last === due) return;
    this.#put(last, lastMs, this.#siftDown(last, lastMs, this.#siftUp(last, lastMs, index)));
  }

  clear(): void {
    for (const due of this.#heap) due.heapIndex = -1;
    this.#heap.length = 0;
    this.#times.length = 0;
  }

  #isBefore(due: T, dueAtMs: number, other: T, otherMs: number): boolean {
    return dueAtMs === otherMs ? this.#winsTie(due, other) : dueAtMs < otherMs;
  }

  /** Moves later parents down, and returns the index that they leave free for the entry. */
  #siftUp(due: T, dueAtMs: number, start: number): number {
    let index = start;
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = this.#heap[parentIndex] as T;
      const parentMs = this.#times[parentIndex] as number;
      if (!this.#isBefore(due, dueAtMs, parent, parentMs)) break;
      this.#put(parent, parentMs, index);
      index = parentIndex;
    }
    return index;
  }

  /** Moves earlier children up, and returns the index that they leave free for the entry. */
  #siftDown(due: T, dueAtMs: number, start: number): number {
    const heap = this.#heap;
    const times = this.#times;
    let index = start;
    for (let left = 2 * index + 1; left < heap.length; left = 2 * index + 1) {
      const right = left + 1;
      const isRightFirst =
        right < heap.length &&
        this.#isBefore(heap[right] as T, times[right] as number, heap[left] as T, times[left] as number);
      const child = isRightFirst ? right : left;
      if (!this.#isBefore(heap[child] as T, times[child] as number, due, dueAtMs)) break;
      this.#put(heap[child] as T, times[child] as number, index);
      index = child;
    }
    return index;
  }

  #put(due: T, dueAtMs: number, index: number): void {
    this.#heap[index] = due;
    this.#times[index] = dueAtMs;
    due.heapIndex = index;
  }
}
