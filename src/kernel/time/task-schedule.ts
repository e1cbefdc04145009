import { type DueEntry, DueHeap } from "../collections/due-heap.ts";
import type { Cancel } from "./clock.ts";

interface Task extends DueEntry {
  readonly number: number;
  /** Undefined once the task has run or is cancelled, so that a kept `Cancel` does not retain it. */
  run: (() => void) | undefined;
}

/** Tasks in order of due time, then of creation. It uses no real timers, and only reports when the next task is due. */
export class TaskSchedule {
  readonly #heap = new DueHeap<Task>((task, other) => task.number < other.number);
  #lastNumber = 0;

  get size(): number {
    return this.#heap.size;
  }

  /** When the next task is due, or Infinity if there is none. */
  get nextMs(): number {
    return this.#heap.first?.dueAtMs ?? Number.POSITIVE_INFINITY;
  }

  at(dueAtMs: number, run: () => void): Cancel {
    this.#lastNumber += 1;
    const task: Task = { dueAtMs, heapIndex: -1, number: this.#lastNumber, run };
    this.#heap.add(task);
    return () => this.#remove(task);
  }

  /** Runs the next task, whether or not it is due. */
  runNext(): void {
    const task = this.#heap.first;
    if (task === undefined) return;
    const { run } = task;
    this.#remove(task);
    run?.();
  }

  /** Runs all due tasks in order, including those that they schedule for now. */
  runDue(nowMs: number): void {
    while (this.nextMs <= nowMs) this.runNext();
  }

  #remove(task: Task): void {
    this.#heap.remove(task);
    task.run = undefined;
  }
}
