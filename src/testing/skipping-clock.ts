import type { Cancel, Clock, IdleUntil, Now } from "../kernel/time/clock.ts";
import { TaskSchedule } from "../kernel/time/task-schedule.ts";
import { VirtualClock } from "./virtual-clock.ts";

/** Marks the timers of background clocks. */
const IN_BACKGROUND: IdleUntil = () => Number.POSITIVE_INFINITY;

/** Background time is more precise than the larger virtual time. A shorter delay could be rounded to none, and repeat for ever. */
const MIN_DELAY_MS = 0.01;

interface Poll {
  dueMs: number;
  cancel: Cancel;
  readonly run: () => void;
  readonly idleUntil: IdleUntil;
}

/**
 * A virtual clock that can jump ahead. A skip never passes an ordinary timer. A poll that it passes fires once, at its end.
 * Background clocks stand still during a skip, and so do their timers.
 */
export class SkippingClock extends VirtualClock {
  skippedMs = 0;
  readonly skipping: NonNullable<Clock["skipping"]> = this.viewsOf(this);
  /** For frames in transit. A skip does not pass them, but they do not count for `nextTimerMs`. */
  readonly transit: Clock = {
    now: () => this.now(),
    after: (delayMs, run) => this.#track(this.#arrivals, delayMs, run),
    endOfTurn: (run) => this.endOfTurn(run),
  };
  readonly #timers = new TaskSchedule();
  readonly #arrivals = new TaskSchedule();
  readonly #polls = new Set<Poll>();

  /** When the next ordinary timer is due. */
  get nextTimerMs(): number {
    return this.#timers.nextMs;
  }

  get nextArrivalMs(): number {
    return this.#arrivals.nextMs;
  }

  /** When the first poll may find something to do. */
  nextPollMs(): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { dueMs, idleUntil } of this.#polls)
      if (dueMs < nextMs) nextMs = Math.min(nextMs, Math.max(dueMs, idleUntil()));
    return nextMs;
  }

  override after(delayMs: number, run: () => void, idleUntil?: IdleUntil): Cancel {
    if (idleUntil === undefined || delayMs <= 0) return this.#track(this.#timers, delayMs, run);
    const fire = (): void => {
      this.#polls.delete(poll);
      run();
    };
    const dueMs = this.now().monotonicMs + delayMs;
    const poll: Poll = { dueMs, cancel: this.at(dueMs, fire), run: fire, idleUntil };
    this.#polls.add(poll);
    return () => {
      this.#polls.delete(poll);
      poll.cancel();
    };
  }

  /** @param untilMs at most `nextTimerMs`, `nextArrivalMs` and `nextPollMs()` */
  skipTo(untilMs: number): void {
    // Skipped polls were due before the timer that ends the skip, so they must fire first.
    const toMs = Math.max(this.now().monotonicMs, untilMs - MIN_DELAY_MS);
    const byMs = toMs - this.now().monotonicMs;
    for (const poll of this.#polls) {
      poll.cancel();
      poll.dueMs = Math.max(toMs, poll.dueMs + (poll.idleUntil === IN_BACKGROUND ? byMs : 0));
      poll.cancel = this.at(poll.dueMs, poll.run);
    }
    this.skippedMs += byMs;
    this.jumpTo(toMs);
  }

  /** Returns `Clock.skipping` for this clock, or for one that follows it. */
  viewsOf(clock: Clock): NonNullable<Clock["skipping"]> {
    const skippedMs = (): number => this.skippedMs;
    return {
      background: this.#background(clock, "jumps"),
      leases: this.#background(clock, "stops"),
      get skippedMs() {
        return skippedMs();
      },
    };
  }

  /** Returns a view of `clock` in which no monotonic time passes during a skip. */
  #background(clock: Clock, wall: "jumps" | "stops"): Clock {
    return {
      now: (): Now => {
        const { monotonicMs, wallMs } = clock.now();
        const { skippedMs } = this;
        return {
          monotonicMs: monotonicMs - skippedMs,
          wallMs: wall === "stops" ? wallMs - skippedMs : wallMs,
        };
      },
      after: (delayMs, run) => {
        const minMs = this.skippedMs > 0 && delayMs > 0 ? MIN_DELAY_MS : 0;
        return clock.after(Math.max(minMs, delayMs), run, IN_BACKGROUND);
      },
      endOfTurn: (run) => clock.endOfTurn(run),
    };
  }

  #track(times: TaskSchedule, delayMs: number, run: () => void): Cancel {
    const dueMs = this.now().monotonicMs + Math.max(0, delayMs);
    const forget = times.at(dueMs, run);
    const cancel = this.at(dueMs, () => {
      forget();
      run();
    });
    return () => {
      forget();
      cancel();
    };
  }
}
