import type { Cancel, Clock, IdleUntil, Now } from "../kernel/time/clock.ts";

export interface Timer {
  readonly dueMs: number;
  readonly run: () => void;
  readonly idleUntil: IdleUntil | undefined;
  cancel: Cancel;
}

/**
 * The clocks, timers and event loop of one simulated OS process. They pause and end with the process. After a pause, all overdue
 * timers fire before any input is read, as in Node.js. The project's simulator extends it with drift and long jobs.
 */
export class ProcessClock implements Clock {
  /** Runs an event of this process. `simulate` replaces it, to give the event the process's async context. */
  enter = <T>(run: () => T): T => run();
  /** True while the timers that became due during a pause fire. */
  isResuming = false;
  protected readonly timers = new Set<Timer>();
  protected turn: (() => void)[] = [];
  protected floorMs = 0;
  /** The timers that became due during a pause. Undefined if the process is not paused. */
  protected overdue: Timer[] | undefined;
  protected isDead = false;
  #isTurnSet = false;
  #wallAheadMs = 0;

  /** @param turnMs returns the duration of the next turn of the event loop */
  constructor(
    protected readonly global: Clock,
    private readonly turnMs = (): number => 0,
  ) {}

  get isPaused(): boolean {
    return this.overdue !== undefined;
  }

  /** True while a subclass runs the event loop, because its code takes virtual time. */
  get isBusy(): boolean {
    return false;
  }

  now(): Now {
    const { monotonicMs, wallMs } = this.localNow();
    // A timer's callback must see its due time as reached, despite rounding errors.
    return { monotonicMs: Math.max(monotonicMs, this.floorMs), wallMs: wallMs + this.#wallAheadMs };
  }

  after(delayMs: number, run: () => void, idleUntil?: IdleUntil): Cancel {
    if (this.isDead) return () => {};
    const dueMs = this.now().monotonicMs + Math.max(0, delayMs);
    const timer: Timer = { dueMs, run, idleUntil, cancel: () => {} };
    this.timers.add(timer);
    this.arm(timer);
    return () => {
      this.timers.delete(timer);
      timer.cancel();
    };
  }

  endOfTurn(run: () => void): void {
    if (this.isDead) return;
    this.turn.push(run);
    if (!this.isBusy) this.#setTurn(this.turnMs());
  }

  /** Delivers input from a socket. */
  read(deliver: () => void): void {
    deliver();
  }

  /** Writes to a socket. */
  write(send: () => void): void {
    send();
  }

  stepWall(byMs: number): void {
    this.#wallAheadMs += byMs;
  }

  pause(): void {
    this.overdue ??= [];
  }

  /** @param read delivers the input that arrived during the pause. It runs after the timers, before the end of the turn */
  resume(read: () => void): void {
    const late = this.overdue;
    if (late === undefined || this.isDead) return;
    this.overdue = undefined;
    this.isResuming = true;
    for (const timer of late) this.#fire(timer);
    this.isResuming = false;
    read();
    this.continueTurn();
  }

  kill(): void {
    this.isDead = true;
    for (const timer of this.timers) timer.cancel();
    this.timers.clear();
    this.turn = [];
  }

  protected localNow(): Now {
    return this.global.now();
  }

  /** Returns the delay, on the global clock, until this clock reads `localMs`. */
  protected globalDelayUntil(localMs: number): number {
    return Math.max(0, localMs - this.global.now().monotonicMs);
  }

  protected arm(timer: Timer): void {
    const delayMs = this.globalDelayUntil(timer.dueMs);
    timer.cancel = this.global.after(delayMs, () => this.#fire(timer), timer.idleUntil);
  }

  protected runTimer(timer: Timer): void {
    if (!this.timers.delete(timer)) return;
    this.floorMs = Math.max(this.floorMs, timer.dueMs);
    this.enter(timer.run);
  }

  protected continueTurn(): void {
    if (this.turn.length > 0) this.#setTurn(0);
  }

  #fire(timer: Timer): void {
    if (!this.timers.has(timer)) return;
    if (this.overdue === undefined) this.runTimer(timer);
    else this.overdue.push(timer);
  }

  /** @param isOwnEvent true to let microtasks run first, even without a delay */
  #setTurn(inMs: number, isOwnEvent = inMs !== 0): void {
    if (this.#isTurnSet) return;
    this.#isTurnSet = true;
    if (isOwnEvent) this.global.after(inMs, this.#runTurn);
    else this.global.endOfTurn(this.#runTurn);
  }

  /** Runs one end-of-turn callback at a time, so that microtasks run in between, as they do between immediates. */
  readonly #runTurn = (): void => {
    this.#isTurnSet = false;
    if (this.isPaused || this.isBusy) return;
    const run = this.turn.shift();
    if (run === undefined) return;
    this.enter(run);
    if (this.turn.length > 0) this.#setTurn(0, true);
  };
}
