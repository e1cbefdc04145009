/** Cancels a scheduled task. Does nothing if the task has already run. */
type CancelTask = () => void;

interface Task {
  readonly atMs: number;
  readonly number: number;
  run: (() => void) | undefined;
}

/** A heap smaller than this is not worth compacting. */
const MIN_COMPACT_SIZE = 64;

/** Tasks scheduled on a state machine's monotonic clock. It uses no real timers, and only reports when the next task is due. */
export class TaskSchedule {
  #heap: Task[] = [];
  #lastNumber = 0;
  /** Number of cancelled tasks still in the heap. */
  #cancelledCount = 0;

  /** Number of tasks in the heap, including cancelled ones. */
  get size(): number {
    return this.#heap.length;
  }

  /** When the next task is due, or Infinity if there is none. */
  get nextMs(): number {
    while (this.#heap[0] !== undefined && this.#heap[0].run === undefined) {
      this.#pop();
      this.#cancelledCount -= 1;
    }
    return this.#heap[0]?.atMs ?? Number.POSITIVE_INFINITY;
  }

  at(atMs: number, run: () => void): CancelTask {
    this.#lastNumber += 1;
    const item: Task = { atMs, number: this.#lastNumber, run };
    this.#heap.push(item);
    for (let index = this.#heap.length - 1; index > 0; ) {
      const parent = (index - 1) >> 1;
      if (!this.#swapIfBefore(index, parent)) break;
      index = parent;
    }
    return () => {
      if (item.run === undefined) return;
      item.run = undefined;
      this.#cancelledCount += 1;
      this.#compact();
    };
  }

  /** Runs all due tasks in order, including those that they schedule for now. */
  runDue(nowMs: number): void {
    while (this.nextMs <= nowMs) {
      const item = this.#pop();
      const run = item?.run;
      // The task has left the heap, so cancelling it later must not count it as a cancelled heap entry.
      if (item !== undefined) item.run = undefined;
      run?.();
    }
  }

  /** Removes cancelled tasks. Commands usually finish long before their timeouts, which would otherwise pile up until due. */
  #compact(): void {
    if (this.#heap.length < MIN_COMPACT_SIZE || 2 * this.#cancelledCount <= this.#heap.length) return;
    // A sorted array is a valid heap.
    this.#heap = this.#heap.filter(({ run }) => run !== undefined).sort(byTime);
    this.#cancelledCount = 0;
  }

  #pop(): Task | undefined {
    const first = this.#heap[0];
    const last = this.#heap.pop();
    if (last === undefined || last === first) return first;
    this.#heap[0] = last;
    for (let index = 0; ; ) {
      const left = 2 * index + 1;
      const child = this.#isBefore(left + 1, left) ? left + 1 : left;
      if (!this.#swapIfBefore(child, index)) return first;
      index = child;
    }
  }

  #swapIfBefore(index: number, other: number): boolean {
    const item = this.#heap[index];
    const before = this.#heap[other];
    if (item === undefined || before === undefined || !this.#isBefore(index, other)) return false;
    this.#heap[index] = before;
    this.#heap[other] = item;
    return true;
  }

  #isBefore(index: number, other: number): boolean {
    const left = this.#heap[index];
    const right = this.#heap[other];
    if (left === undefined || right === undefined) return false;
    return byTime(left, right) < 0;
  }
}

function byTime(left: Task, right: Task): number {
  return left.atMs - right.atMs || left.number - right.number;
}
