import type { Cancel, Clock, IdleUntil, Now } from "../kernel/time/clock.ts";
import { SkewedClock } from "./skewed-clock.ts";

interface Timer {
  readonly dueMs: number;
  readonly run: () => void;
  readonly idleUntil: IdleUntil | undefined;
  cancel: Cancel;
}

/** Where a job sits in a turn: in the middle of its timers, or before or after its end-of-turn callbacks. */
export const JOB_POSITIONS = ["amongTimers", "beforeEndOfTurn", "afterEndOfTurn"] as const;

/** The synchronous job that a busy process runs in each turn of its event loop. */
export interface Job {
  readonly jobMs: number;
  readonly position: (typeof JOB_POSITIONS)[number];
}

/** Node.js gives each timer at least this delay, so a timer that is set after a job may have to wait for the next one. */
const MIN_TIMER_MS = 1;

/** Real time passes between the end of a turn and the next timers, so a deadline that was rounded up is reached by then. */
const MIN_TURN_MS = 0.01;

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
  #job: Job | undefined;
  /** The steps of a busy event loop. It outlives `#job`, until nothing waits in `#due` and `#unread`. */
  #busyLoop: Iterator<number> | undefined;
  readonly #due = new Set<Timer>();
  readonly #unread: (() => void)[] = [];
  #isStepSet = false;
  #blockedMs = 0;

  /** @param turnMs returns the duration of the next turn of the event loop */
  constructor(global: Clock, turnMs: () => number) {
    this.#global = global;
    this.#local = new SkewedClock(global);
    this.#turnMs = turnMs;
  }

  get isPaused(): boolean {
    return this.#overdue !== undefined;
  }

  get isBusy(): boolean {
    return this.#busyLoop !== undefined;
  }

  now(): Now {
    const { monotonicMs, wallMs } = this.#local.now();
    // A timer's callback must see its due time as reached, despite rounding errors in the rate conversion.
    return { monotonicMs: Math.max(monotonicMs, this.#floorMs), wallMs: wallMs + this.#blockedMs };
  }

  after(delayMs: number, run: () => void, idleUntil?: IdleUntil): Cancel {
    if (this.#isDead) return () => {};
    const timer: Timer = {
      dueMs: this.now().monotonicMs + Math.max(this.isBusy ? MIN_TIMER_MS : 0, delayMs),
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
    if (!this.isBusy) this.#setTurn(this.#turnMs());
  }

  /** Delivers input from a socket: at once, or with the next read if the process is busy. */
  read(deliver: () => void): void {
    if (this.isBusy) this.#unread.push(deliver);
    else deliver();
  }

  /** Writes to a socket. After `block`, the other clocks must first reach the end of the job. */
  write(send: () => void): void {
    if (this.#blockedMs > 0) this.#global.after(this.#blockedMs, send);
    else send();
  }

  /** Runs the job in every turn, until the returned function is called. A job that has begun runs to its end. */
  keepBusy(job: Job): Cancel {
    this.#job = job;
    this.#busyLoop ??= this.#busyTurns();
    this.#setStep(0);
    return () => {
      if (this.#job === job) this.#job = undefined;
    };
  }

  /** Runs one job inside the current callback. This clock jumps to its end at once, and the next callback waits for the others. */
  block(jobMs: number): void {
    this.#floorMs = this.now().monotonicMs + jobMs;
    this.#blockedMs += jobMs;
    this.#busyLoop ??= this.#busyTurns(true);
    this.#setStep(0);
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
    if (this.isBusy) this.#setStep(0);
    else if (this.#turn.length > 0) this.#setTurn(0);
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
    if (this.isBusy) this.#due.add(timer);
    else this.#run(timer);
  }

  #run(timer: Timer): void {
    if (!this.#timers.delete(timer)) return;
    this.#floorMs = Math.max(this.#floorMs, timer.dueMs);
    this.enter(timer.run);
  }

  /**
   * The turns of Node's event loop: due timers, one read of the sockets, then end-of-turn callbacks. Each phase takes only what was
   * waiting when it began. Yields the time until the next step, and does so after each callback, so that microtasks run.
   */
  *#busyTurns(isInTurn = false): Generator<number> {
    if (isInTurn) yield* this.#each(this.#turn.splice(0));
    while (this.#job !== undefined || this.#due.size + this.#unread.length > 0) {
      if (isInTurn) yield MIN_TURN_MS;
      const timers = [...this.#due].map((timer) => () => this.#run(timer));
      this.#due.clear();
      yield* this.#each(timers.splice(0, Math.ceil(timers.length / 2)));
      yield* this.#work("amongTimers");
      yield* this.#each(timers);
      yield* this.#each(this.#unread.splice(0));
      const callbacks = this.#turn.splice(0);
      yield* this.#work("beforeEndOfTurn");
      yield* this.#each(callbacks);
      yield* this.#work("afterEndOfTurn");
    }
    this.#busyLoop = undefined;
    if (this.#turn.length > 0) this.#setTurn(0);
  }

  *#each(callbacks: readonly (() => void)[]): Generator<number> {
    for (const run of callbacks) {
      this.enter(run);
      yield 0;
    }
  }

  *#work(position: Job["position"]): Generator<number> {
    if (this.#job?.position === position) yield this.#job.jobMs;
  }

  #setStep(inMs: number): void {
    if (this.#isStepSet) return;
    this.#isStepSet = true;
    this.#global.after(inMs, () => {
      const blockedMs = this.#blockedMs;
      this.#blockedMs = 0;
      const step = this.#isDead || this.isPaused || blockedMs > 0 ? undefined : this.#busyLoop?.next();
      this.#isStepSet = false;
      if (blockedMs > 0) this.#setStep(blockedMs);
      else if (step?.done === false) this.#setStep(step.value);
    });
  }

  /** @param isOwnEvent true to let microtasks run first, even without a delay */
  #setTurn(inMs: number, isOwnEvent = inMs !== 0): void {
    if (this.#isTurnSet) return;
    this.#isTurnSet = true;
    if (isOwnEvent) this.#global.after(inMs, this.#runTurn);
    else this.#global.endOfTurn(this.#runTurn);
  }

  /** Runs one end-of-turn callback at a time, so that microtasks run in between, as they do between immediates. */
  readonly #runTurn = (): void => {
    this.#isTurnSet = false;
    if (this.#overdue !== undefined || this.isBusy) return;
    const run = this.#turn.shift();
    if (run === undefined) return;
    this.enter(run);
    if (this.#turn.length > 0) this.#setTurn(0, true);
  };
}
