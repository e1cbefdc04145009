import { invariant } from "../kernel/errors/errors.ts";
import type { Cancel, Clock, Now } from "../kernel/time/clock.ts";
import { TaskSchedule } from "../kernel/time/task-schedule.ts";

/** More callbacks than this in one turn indicate an infinite loop. */
const TURN_LIMIT = 1_000_000;

/** A date in 2023: far enough from 0 that a wall-clock reading cannot be mistaken for a monotonic one. */
const WALL_START_MS = 1_700_000_000_000;

/**
 * A clock that advances only on demand, so that tests and simulations run at full speed and deterministically. Timers fire in
 * order of due time, then of creation. End-of-turn callbacks run after each timer.
 */
export class VirtualClock implements Clock {
  /** The wall clock's offset from the monotonic clock. Setting it makes the wall clock jump, as an operator or NTP would. */
  wallOffsetMs = WALL_START_MS;
  #reading: Now = { monotonicMs: 0, wallMs: WALL_START_MS };
  readonly #timers = new TaskSchedule();
  #turn: (() => void)[] = [];
  #nowMs = 0;

  now(): Now {
    const wallMs = this.#nowMs + this.wallOffsetMs;
    // The time is read several times between two events, so reuse the same object.
    if (this.#reading.monotonicMs !== this.#nowMs || this.#reading.wallMs !== wallMs)
      this.#reading = { monotonicMs: this.#nowMs, wallMs };
    return this.#reading;
  }

  after(delayMs: number, run: () => void): Cancel {
    return this.at(this.#nowMs + Math.max(0, delayMs), run);
  }

  endOfTurn(run: () => void): void {
    this.#turn.push(run);
  }

  /** The number of timers that have neither fired nor been cancelled. */
  get pending(): number {
    return this.#timers.size;
  }

  /** True if callbacks are waiting for the end of the current turn. */
  get isTurnOpen(): boolean {
    return this.#turn.length > 0;
  }

  /** When the next timer is due, on the monotonic clock. */
  get nextAtMs(): number | undefined {
    return this.#timers.size === 0 ? undefined : this.#timers.nextMs;
  }

  /** Runs the pending end-of-turn callbacks if there are any, otherwise the next timer. Returns false if there is nothing to run. */
  runNext(): boolean {
    if (this.#endTurn()) return true;
    if (this.#timers.size === 0) return false;
    this.#nowMs = this.#timers.nextMs;
    this.#timers.runNext();
    this.#endTurn();
    return true;
  }

  /** Runs everything that is due up to and including this time, and advances the clock to it. */
  runUntil(monotonicMs: number): void {
    this.#endTurn();
    while (this.#timers.size > 0 && this.#timers.nextMs <= monotonicMs) this.runNext();
    this.#nowMs = Math.max(this.#nowMs, monotonicMs);
  }

  advanceBy(ms: number): void {
    this.runUntil(this.#nowMs + ms);
  }

  protected at(dueAtMs: number, run: () => void): Cancel {
    return this.#timers.at(dueAtMs, run);
  }

  /** Advances the clock without running anything. No timer may be due earlier. */
  protected jumpTo(monotonicMs: number): void {
    this.#nowMs = monotonicMs;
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
}
