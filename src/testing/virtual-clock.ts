import type { Cancel, Clock, Now } from "../kernel/clock.ts";
import { invariant } from "../kernel/errors.ts";

/** More callbacks than this in one turn indicate an infinite loop. */
const TURN_LIMIT = 1_000_000;

/** A date in 2023: far enough from 0 that a wall-clock reading cannot be mistaken for a monotonic one. */
const WALL_START_MS = 1_700_000_000_000;

interface Timer {
  readonly atMs: number;
  readonly sequence: number;
  run: (() => void) | undefined;
}

/**
 * A clock that advances only on demand, so that tests and simulations run at full speed and deterministically. Timers fire in
 * order of due time, then of creation. End-of-turn callbacks run after each timer.
 */
export class VirtualClock implements Clock {
  /** The wall clock's offset from the monotonic clock. Setting it makes the wall clock jump, as an operator or NTP would. */
  wallOffsetMs = WALL_START_MS;
  #reading: Now = { monotonicMs: 0, wallMs: WALL_START_MS };
  #heap: Timer[] = [];
  #turn: (() => void)[] = [];
  #nowMs = 0;
  #sequence = 0;
  #cancelled = 0;

  now(): Now {
    const wallMs = this.#nowMs + this.wallOffsetMs;
    // The time is read several times between two events, so reuse the same object.
    if (this.#reading.monotonicMs !== this.#nowMs || this.#reading.wallMs !== wallMs)
      this.#reading = { monotonicMs: this.#nowMs, wallMs };
    return this.#reading;
  }

  after(delayMs: number, run: () => void): Cancel {
    this.#sequence += 1;
    const timer: Timer = { atMs: this.#nowMs + Math.max(0, delayMs), sequence: this.#sequence, run };
    this.#heap.push(timer);
    this.#siftUp(this.#heap.length - 1);
    return () => {
      if (timer.run === undefined) return;
      timer.run = undefined;
      this.#cancelled += 1;
      this.#compact();
    };
  }

  endOfTurn(run: () => void): void {
    this.#turn.push(run);
  }

  /** The number of timers that have neither fired nor been cancelled. */
  get pending(): number {
    return this.#heap.length - this.#cancelled;
  }

  /** True if callbacks are waiting for the end of the current turn. */
  get isTurnOpen(): boolean {
    return this.#turn.length > 0;
  }

  /** When the next timer is due, on the monotonic clock. */
  get nextAtMs(): number | undefined {
    this.#dropCancelled();
    return this.#heap[0]?.atMs;
  }

  /** Runs the pending end-of-turn callbacks if there are any, otherwise the next timer. Returns false if there is nothing to run. */
  runNext(): boolean {
    if (this.#endTurn()) return true;
    this.#dropCancelled();
    const timer = this.#pop();
    if (timer === undefined) return false;
    this.#nowMs = timer.atMs;
    const run = timer.run;
    timer.run = undefined;
    run?.();
    this.#endTurn();
    return true;
  }

  /** Runs everything that is due up to and including this time, and advances the clock to it. */
  runUntil(monotonicMs: number): void {
    this.#endTurn();
    for (;;) {
      const next = this.nextAtMs;
      if (next === undefined || next > monotonicMs) break;
      this.runNext();
    }
    this.#nowMs = Math.max(this.#nowMs, monotonicMs);
  }

  advanceBy(ms: number): void {
    this.runUntil(this.#nowMs + ms);
  }

  #endTurn(): boolean {
    if (this.#turn.length === 0) return false;
    for (let ran = 0; this.#turn.length > 0; ) {
      const waiting = this.#turn;
      this.#turn = [];
      for (const run of waiting) run();
      ran += waiting.length;
      invariant(ran <= TURN_LIMIT, `a turn ends within ${TURN_LIMIT} steps`);
    }
    return true;
  }

  #dropCancelled(): void {
    while (this.#heap[0] !== undefined && this.#heap[0].run === undefined) {
      this.#pop();
      this.#cancelled -= 1;
    }
  }

  /** Removes cancelled timers, which would otherwise pile up in the heap until their due time. */
  #compact(): void {
    if (this.#cancelled < 64 || this.#cancelled * 2 < this.#heap.length) return;
    const live = this.#heap.filter((timer) => timer.run !== undefined);
    live.sort((left, right) => (isBefore(left, right) ? -1 : 1));
    this.#heap = live;
    this.#cancelled = 0;
  }

  #pop(): Timer | undefined {
    const first = this.#heap[0];
    const last = this.#heap.pop();
    if (last !== undefined && last !== first) {
      this.#heap[0] = last;
      this.#siftDown(0);
    }
    return first;
  }

  #siftUp(start: number): void {
    let index = start;
    const timer = this.#heap[index];
    while (timer !== undefined && index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = this.#heap[parentIndex];
      if (parent === undefined || isBefore(parent, timer)) return;
      this.#heap[index] = parent;
      this.#heap[parentIndex] = timer;
      index = parentIndex;
    }
  }

  #siftDown(start: number): void {
    let index = start;
    const timer = this.#heap[index];
    while (timer !== undefined) {
      let childIndex = index * 2 + 1;
      let child = this.#heap[childIndex];
      const right = this.#heap[childIndex + 1];
      if (child === undefined) return;
      if (right !== undefined && isBefore(right, child)) {
        childIndex += 1;
        child = right;
      }
      if (isBefore(timer, child)) return;
      this.#heap[index] = child;
      this.#heap[childIndex] = timer;
      index = childIndex;
    }
  }
}

function isBefore(left: Timer, right: Timer): boolean {
  return left.atMs < right.atMs || (left.atMs === right.atMs && left.sequence < right.sequence);
}
