import type { Cancel, IdleUntil, Now } from "../../../src/kernel/time/clock.ts";
import { ProcessClock, type Timer } from "../../../src/testing/process-clock.ts";
import { SkewedClock } from "./skewed-clock.ts";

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

/** A simulated OS process whose code can take virtual time, and whose clocks can drift. */
export class BusyProcessClock extends ProcessClock {
  readonly #local = new SkewedClock(this.global);
  #job: Job | undefined;
  /** The steps of a busy event loop. It outlives `#job`, until nothing waits in `#due` and `#unread`. */
  #busyLoop: Iterator<number> | undefined;
  readonly #due = new Set<Timer>();
  readonly #unread: (() => void)[] = [];
  #isStepSet = false;
  #blockedMs = 0;

  override get isBusy(): boolean {
    return this.#busyLoop !== undefined;
  }

  override after(delayMs: number, run: () => void, idleUntil?: IdleUntil): Cancel {
    return super.after(this.isBusy ? Math.max(MIN_TIMER_MS, delayMs) : delayMs, run, idleUntil);
  }

  /** A busy process takes its input with the next read. */
  override read(deliver: () => void): void {
    if (this.isBusy) this.#unread.push(deliver);
    else deliver();
  }

  /** After `block`, the other clocks must first reach the end of the job. */
  override write(send: () => void): void {
    if (this.#blockedMs > 0) this.global.after(this.#blockedMs, send);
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
    this.floorMs = this.now().monotonicMs + jobMs;
    this.#blockedMs += jobMs;
    this.#busyLoop ??= this.#busyTurns(true);
    this.#setStep(0);
  }

  setRate(rate: number): void {
    this.#local.setRate(rate);
    for (const timer of this.timers) {
      timer.cancel();
      if (this.overdue?.includes(timer) !== true) this.arm(timer);
    }
  }

  override stepWall(byMs: number): void {
    this.#local.stepWall(byMs);
  }

  protected override localNow(): Now {
    const { monotonicMs, wallMs } = this.#local.now();
    return { monotonicMs, wallMs: wallMs + this.#blockedMs };
  }

  protected override globalDelayUntil(localMs: number): number {
    return this.#local.globalDelayUntil(localMs);
  }

  protected override runTimer(timer: Timer): void {
    if (this.isBusy) this.#due.add(timer);
    else super.runTimer(timer);
  }

  protected override continueTurn(): void {
    if (this.isBusy) this.#setStep(0);
    else super.continueTurn();
  }

  /**
   * The turns of Node's event loop: due timers, one read of the sockets, then end-of-turn callbacks. Each phase takes only what was
   * waiting when it began. Yields the time until the next step, and does so after each callback, so that microtasks run.
   */
  *#busyTurns(isInTurn = false): Generator<number> {
    if (isInTurn) yield* this.#each(this.turn.splice(0));
    while (this.#job !== undefined || this.#due.size + this.#unread.length > 0) {
      if (isInTurn) yield MIN_TURN_MS;
      const timers = [...this.#due].map((timer) => () => super.runTimer(timer));
      this.#due.clear();
      yield* this.#each(timers.splice(0, Math.ceil(timers.length / 2)));
      yield* this.#work("amongTimers");
      yield* this.#each(timers);
      yield* this.#each(this.#unread.splice(0));
      const callbacks = this.turn.splice(0);
      yield* this.#work("beforeEndOfTurn");
      yield* this.#each(callbacks);
      yield* this.#work("afterEndOfTurn");
    }
    this.#busyLoop = undefined;
    this.continueTurn();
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
    this.global.after(inMs, () => {
      const blockedMs = this.#blockedMs;
      this.#blockedMs = 0;
      const step = this.isDead || this.isPaused || blockedMs > 0 ? undefined : this.#busyLoop?.next();
      this.#isStepSet = false;
      if (blockedMs > 0) this.#setStep(blockedMs);
      else if (step?.done === false) this.#setStep(step.value);
    });
  }
}
