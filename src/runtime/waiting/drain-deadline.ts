import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import { Deadline, type Deadlines } from "../scheduling/deadlines.ts";
import type { RoundTrips } from "./round-trips.ts";

/**
 * The end of a drain is reserved for stopping and handing over: this long, or half of the drain if that is less. A singleton's
 * handover takes up to four round trips, which must fit behind the stage `stopCallbacks`.
 */
const RESERVE = { minMs: 2_000, roundTrips: 10 } as const;

/** The stages of a drain, in order. Each value is the fraction of the reserve that remains when the stage times out. */
const STAGES = {
  /** Running calls, before their signal aborts. */
  calls: 1,
  /** Calls whose signal has aborted. */
  abortedCalls: 0.55,
  stopCallbacks: 0.4,
  /** For an object with a store, which needs no handover, this is when an aborted call is abandoned. */
  handover: 0.25,
  storedStop: 0.15,
  saves: 0.05,
} as const;

type DrainStage = keyof typeof STAGES;

/** Shortens a node's internal waits during a drain, so that states are handed over before `deadlineMs` has passed. */
export class DrainDeadline {
  /** True while a singleton without a successor must go on running. */
  keepsSingletons = false;
  /** True if the node is draining. */
  isSet = false;
  /** The earliest deadline of any `drain()` call, on the monotonic clock. */
  endsAtMs = Number.POSITIVE_INFINITY;
  readonly #clock: Clock;
  readonly #deadlines: Deadlines;
  readonly #passed = new Set<DrainStage>();
  readonly #waiting = new Map<() => void, DrainStage>();

  constructor(clock: Clock, deadlines: Deadlines) {
    this.#clock = clock;
    this.#deadlines = deadlines;
  }

  /** Starts the drain's stage timers, or earlier ones for a shorter deadline. They also cut short waits that have already started. */
  set(deadlineMs: number, roundTrips: RoundTrips): void {
    this.isSet = true;
    this.endsAtMs = monotonicNow(this.#clock) + deadlineMs;
    const reserveMs = Math.min(roundTrips.waitMs(RESERVE), deadlineMs / 2);
    for (const stage of Object.keys(STAGES) as DrainStage[])
      new Deadline(this.#deadlines, () => this.#endStage(stage)).set(deadlineMs - reserveMs * STAGES[stage]);
  }

  hasPassed(stage: DrainStage): boolean {
    return this.#passed.has(stage);
  }

  /**
   * Waits until the work settles, for at most `ms`, and not past the end of the stage.
   *
   * @returns whether the work has settled
   */
  wait(stage: DrainStage, ms: number, work: Promise<unknown>): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (isDone: boolean): void => {
        cancel();
        this.#waiting.delete(giveUp);
        resolve(isDone);
      };
      const giveUp = (): void => end(false);
      const done = (): void => end(true);
      // Work that needs no I/O still finishes after its stage.
      const cancel = this.#clock.after(this.hasPassed(stage) ? 0 : ms, giveUp);
      this.#waiting.set(giveUp, stage);
      work.then(done, done);
    });
  }

  #endStage(stage: DrainStage): void {
    this.#passed.add(stage);
    for (const [giveUp, waitsFor] of this.#waiting) if (waitsFor === stage) giveUp();
  }
}
