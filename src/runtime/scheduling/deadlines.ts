import { type DueEntry, DueHeap } from "../../kernel/collections/due-heap.ts";
import { type Clock, type IdleUntil, monotonicNow } from "../../kernel/time/clock.ts";
import { DeadlineTimer } from "./deadline-timer.ts";

/** Only `Deadlines` writes `dueAtMs`. */
export interface DeadlineEntry extends DueEntry {
  dueAtMs: number;
  readonly idleUntil?: IdleUntil | undefined;
  expire(): void;
}

/** A reusable timer that can be set and cancelled any number of times. */
export class Deadline implements DeadlineEntry {
  dueAtMs = 0;
  heapIndex = -1;
  readonly expire: () => void;
  readonly idleUntil: IdleUntil | undefined;
  readonly #deadlines: Deadlines;

  constructor(deadlines: Deadlines, expire: () => void, idleUntil?: IdleUntil) {
    this.#deadlines = deadlines;
    this.expire = expire;
    this.idleUntil = idleUntil;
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

function earlierWorkMs(atMs: number, entry: DeadlineEntry): number {
  return Math.min(atMs, Math.max(entry.dueAtMs, entry.idleUntil?.() ?? 0));
}

/** Runs all deadlines of a node on one timer. Setting or cancelling a deadline costs O(log n). */
export class Deadlines {
  /** For keep-alives and long polls: see `backgroundOf`. */
  readonly background: Deadlines;
  /** For polls and postponed work. Unlike timeouts, they need not wait for the sockets after a stall. */
  readonly prompt: Deadlines;
  readonly #clock: Clock;
  readonly #timer: DeadlineTimer;
  readonly #heap = new DueHeap<DeadlineEntry>();

  constructor(clock: Clock, isPrompt = false) {
    this.#clock = clock;
    this.background = clock.skipping === undefined ? this : new Deadlines(clock.skipping.background);
    const idleUntil = (): number => this.#heap.entries.reduce(earlierWorkMs, Number.POSITIVE_INFINITY);
    this.#timer = new DeadlineTimer(clock, () => this.#expireDue(), idleUntil, isPrompt);
    this.prompt = isPrompt ? this : new Deadlines(clock, true);
  }

  nowMs(): number {
    return monotonicNow(this.#clock);
  }

  get size(): number {
    return this.#heap.size;
  }

  add(due: DeadlineEntry, delayMs: number): void {
    this.addAt(due, monotonicNow(this.#clock) + delayMs);
  }

  /** Like `add`, for a caller that has just read the clock. */
  addAt(due: DeadlineEntry, dueAtMs: number): void {
    due.dueAtMs = dueAtMs;
    this.#heap.add(due);
    this.#rearm();
  }

  /** Does nothing if the entry is not in the heap. */
  remove(due: DeadlineEntry): void {
    this.#heap.remove(due);
  }

  close(): void {
    this.#timer.close();
    this.#heap.clear();
    if (this.prompt !== this) this.prompt.close();
    if (this.background !== this) this.background.close();
  }

  #expireDue(): void {
    const nowMs = monotonicNow(this.#clock);
    try {
      for (
        let first = this.#heap.first;
        first !== undefined && first.dueAtMs <= nowMs;
        first = this.#heap.first
      ) {
        this.remove(first);
        first.expire();
      }
    } finally {
      // Rearm even if a callback throws (a bug), so that the node's other deadlines still fire.
      this.#rearm();
    }
  }

  #rearm(): void {
    this.#timer.set(this.#heap.first?.dueAtMs);
  }
}
