import { type Clock, monotonicNow } from "../kernel/clock.ts";
import { Alarm } from "./alarm.ts";

/** An entry in the deadline heap. Only `Deadlines` writes `dueAtMs` and `heapIndex`. */
export interface DeadlineEntry {
  dueAtMs: number;
  /** The entry's index in the heap, or -1 if it is not scheduled. */
  heapIndex: number;
  expire(): void;
}

/** A reusable timer that can be set and cancelled any number of times. */
export class Deadline implements DeadlineEntry {
  dueAtMs = 0;
  heapIndex = -1;
  readonly expire: () => void;
  readonly #deadlines: Deadlines;

  constructor(deadlines: Deadlines, expire: () => void) {
    this.#deadlines = deadlines;
    this.expire = expire;
  }

  get isSet(): boolean {
    return this.heapIndex >= 0;
  }

  /** Schedules the deadline, replacing any earlier setting. */
  set(delayMs: number): void {
    this.cancel();
    this.#deadlines.add(this, delayMs);
  }

  cancel(): void {
    this.#deadlines.remove(this);
  }
}

/** Runs all deadlines of a node on one timer. It is a binary heap, so setting or cancelling a deadline costs O(log n). */
export class Deadlines {
  readonly #clock: Clock;
  readonly #alarm: Alarm;
  readonly #heap: DeadlineEntry[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#alarm = new Alarm(clock, () => this.#expireDue());
  }

  nowMs(): number {
    return monotonicNow(this.#clock);
  }

  get size(): number {
    return this.#heap.length;
  }

  add(due: DeadlineEntry, delayMs: number): void {
    due.dueAtMs = monotonicNow(this.#clock) + delayMs;
    this.#heap.push(due);
    this.#siftUp(due, this.#heap.length - 1);
    this.#rearm();
  }

  /** Does nothing if the entry is not in the heap. */
  remove(due: DeadlineEntry): void {
    const index = due.heapIndex;
    if (index < 0) return;
    due.heapIndex = -1;
    const last = this.#heap.pop();
    if (last === undefined || last === due) return;
    this.#siftUp(last, index);
    this.#siftDown(last, last.heapIndex);
  }

  close(): void {
    this.#alarm.close();
    for (const due of this.#heap) due.heapIndex = -1;
    this.#heap.length = 0;
  }

  #expireDue(): void {
    const nowMs = monotonicNow(this.#clock);
    try {
      for (let first = this.#heap[0]; first !== undefined && first.dueAtMs <= nowMs; first = this.#heap[0]) {
        this.remove(first);
        first.expire();
      }
    } finally {
      // Rearm even if a callback throws (a bug), so that the node's other deadlines still fire.
      this.#rearm();
    }
  }

  #rearm(): void {
    this.#alarm.set(this.#heap[0]?.dueAtMs);
  }

  #siftUp(due: DeadlineEntry, start: number): void {
    let index = start;
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = this.#heap[parentIndex] as DeadlineEntry;
      if (parent.dueAtMs <= due.dueAtMs) break;
      this.#put(parent, index);
      index = parentIndex;
    }
    this.#put(due, index);
  }

  #siftDown(due: DeadlineEntry, start: number): void {
    let index = start;
    for (;;) {
      const left = this.#heap[index * 2 + 1];
      if (left === undefined) break;
      const right = this.#heap[index * 2 + 2];
      const child = right !== undefined && right.dueAtMs < left.dueAtMs ? right : left;
      if (due.dueAtMs <= child.dueAtMs) break;
      const childIndex = child.heapIndex;
      this.#put(child, index);
      index = childIndex;
    }
    this.#put(due, index);
  }

  #put(due: DeadlineEntry, index: number): void {
    this.#heap[index] = due;
    due.heapIndex = index;
  }
}
