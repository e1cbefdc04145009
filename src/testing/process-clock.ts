import type { Cancel, Clock, IdleUntil, Now } from "../kernel/time/clock.ts";
import { SkewedClock } from "./skewed-clock.ts";

interface Timer {
  readonly dueMs: number;
  readonly run: () => void;
  readonly idleUntil: IdleUntil | undefined;
  cancel: Cancel;
}

/**
 * The clocks, timers and event loop of one simulated OS process. They can drift, and they pause and end with the process. After a
 * pause, all overdue timers fire before any input is read, as in Node.js.
 */
export class ProcessClock implements Clock {
  /** Runs an event of this process. `simulate` replaces it, to give the event the process's async context. */
  enter = <T>(run: () => T): T => run();
  /** True while the timers that became due during a pause fire. */
  isResuming = false;
  readonly #global: Clock;
  readonly #local: SkewedClock;
  readonly #turnMs: () => number;
  readonly #timers = new Set<Timer>();
  #turn: (() => void)[] = [];
  #isTurnSet = false;
  #floorMs = 0;
  /** The timers that became due during a pause. Undefined if the process is not paused. */
  #overdue: Timer[] | undefined;
  #isDead = false;

  /** @param turnMs returns the duration of the next turn of the event loop */
  constructor(global: Clock, turnMs: () => number) {
    this.#global = global;
    this.#local = new SkewedClock(global);
    this.#turnMs = turnMs;
  }

  get isPaused(): boolean {
    return this.#overdue !== undefined;
  }

  now(): Now {
    const { monotonicMs, wallMs } = this.#local.now();
    // A timer's callback must see its due time as reached, despite rounding errors in the rate conversion.
    return { monotonicMs: Math.max(monotonicMs, this.#floorMs), wallMs };
  }

  after(delayMs: number, run: () => void, idleUntil?: IdleUntil): Cancel {
    if (this.#isDead) return () => {};
    const timer: Timer = {
      dueMs: this.now().monotonicMs + Math.max(0, delayMs),
      run,
      idleUntil,
      cancel: () => {},
    };
    this.#timers.add(timer);
    this.#arm(timer);
    return () => {
      this.#timers.delete(timer);
      timer.cancel();
    };
  }

  endOfTurn(run: () => void): void {
    if (this.#isDead) return;
    this.#turn.push(run);
    this.#setTurn(this.#turnMs());
  }

  setRate(rate: number): void {
    this.#local.setRate(rate);
    for (const timer of this.#timers) {
      timer.cancel();
      if (this.#overdue?.includes(timer) !== true) this.#arm(timer);
    }
  }

  stepWall(byMs: number): void {
    this.#local.stepWall(byMs);
  }

  pause(): void {
    this.#overdue ??= [];
  }

  /** @param read delivers the input that arrived during the pause. It runs after the timers, before the end of the turn */
  resume(read: () => void): void {
    const late = this.#overdue;
    if (late === undefined || this.#isDead) return;
    this.#overdue = undefined;
    this.isResuming = true;
    for (const timer of late) this.#fire(timer);
    this.isResuming = false;
    read();
    if (this.#turn.length > 0) this.#setTurn(0);
  }

  kill(): void {
    this.#isDead = true;
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    this.#turn = [];
  }

  #arm(timer: Timer): void {
    timer.cancel = this.#global.after(
      this.#local.globalDelayUntil(timer.dueMs),
      () => this.#fire(timer),
      timer.idleUntil,
    );
  }

  #fire(timer: Timer): void {
    if (!this.#timers.has(timer)) return;
    if (this.#overdue !== undefined) {
      this.#overdue.push(timer);
      return;
    }
    this.#timers.delete(timer);
    this.#floorMs = Math.max(this.#floorMs, timer.dueMs);
    this.enter(timer.run);
  }

  #setTurn(inMs: number): void {
    if (this.#isTurnSet) return;
    this.#isTurnSet = true;
    if (inMs === 0) this.#global.endOfTurn(this.#runTurn);
    else this.#global.after(inMs, this.#runTurn);
  }

  /** Runs one end-of-turn callback at a time, so that microtasks run in between, as they do between immediates. */
  readonly #runTurn = (): void => {
    this.#isTurnSet = false;
    if (this.#overdue !== undefined) return;
    const run = this.#turn.shift();
    if (run === undefined) return;
    this.enter(run);
    if (this.#turn.length > 0) this.#setNext();
  };

  #setNext(): void {
    if (this.#isTurnSet) return;
    this.#isTurnSet = true;
    this.#global.after(0, this.#runTurn);
  }
}
