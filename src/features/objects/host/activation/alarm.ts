import { exponentialBackoff } from "../../../../kernel/random.ts";
import { type Cancel, type Clock, MAX_TIMER_MS } from "../../../../kernel/time/clock.ts";
import { hookTurn, type Turn } from "../../turn.ts";

/** Retry backoff for an `onAlarm` that threw. */
const RETRY_MS = { first: 2_000, last: 3_600_000 } as const;

/**
 * An object whose alarm is due within this time must be active to run the timer. It ignores `idleMs`, and is started if
 * necessary.
 */
export const NEAR_MS = 40_000;

/** An evicted object is restarted this long before its alarm. An object whose alarm is due within twice this time is not evicted. */
export const WAKE_AHEAD_MS = 1_000;

const FAILED = "onAlarm of an object threw an error.";

export interface AlarmOwner {
  readonly clock: Clock;
  onAlarm(): void;
  warn(message: string, error: unknown): void;
}

/** The alarm of an activation: its due time and its timer. */
export class ObjectAlarm {
  /** The due time in milliseconds since 1970. Undefined if no alarm is set. */
  atMs: number | undefined;
  readonly #owner: AlarmOwner;
  #cancel: Cancel | undefined;
  #failures = 0;
  /** Due time of the alarm that `onAlarm` is handling. Cleared if the handler sets a new alarm. */
  #firingMs: number | undefined;

  constructor(owner: AlarmOwner, atMs: number | undefined) {
    this.#owner = owner;
    this.atMs = atMs;
  }

  get isDue(): boolean {
    return this.atMs !== undefined && this.atMs <= this.#owner.clock.now().wallMs;
  }

  get isNear(): boolean {
    return isNear(this.#owner.clock, this.atMs);
  }

  /**
   * True if the alarm is too close for an eviction. Includes the backoff after a failed `onAlarm`, which a new activation would
   * skip.
   */
  get isImminent(): boolean {
    return this.atMs !== undefined && this.atMs - this.#owner.clock.now().wallMs < 2 * WAKE_AHEAD_MS;
  }

  /** The alarm time to store in a save during a call. An alarm that is firing stays due until `onAlarm` has returned. */
  get pendingMs(): number | undefined {
    return this.atMs ?? this.#firingMs;
  }

  /** Creates the queue entry that runs `onAlarm`. */
  turn(onAlarm: Turn["run"], isAwaited: () => boolean): Turn {
    return hookTurn("onAlarm", {
      run: (self) => {
        const { atMs, isDue } = this;
        // An earlier call may have changed the alarm while this entry was queued.
        this.set(isDue ? undefined : atMs);
        if (!isDue) return undefined;
        this.#firingMs = atMs;
        return onAlarm(self);
      },
      isAwaited,
      answer: () => {
        this.#failures = 0;
      },
      fail: (error) => {
        this.#owner.warn(this.atMs === undefined ? FAILED : `${FAILED} It runs again later.`, error);
        // Retry for ever, with exponential backoff.
        this.postpone(exponentialBackoff(RETRY_MS, this.#failures));
        this.#failures += 1;
      },
    });
  }

  /** Called when the running call or hook has finished. */
  endTurn(): void {
    this.#firingMs = undefined;
  }

  set(atMs: number | undefined): void {
    this.stop();
    this.#firingMs = undefined;
    this.atMs = atMs;
    if (atMs !== undefined) this.#schedule(Math.max(0, atMs - this.#owner.clock.now().wallMs));
  }

  /** Delays the timer, but keeps the due time. */
  postpone(delayMs: number = RETRY_MS.first): void {
    this.stop();
    this.#schedule(delayMs);
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #schedule(delayMs: number): void {
    this.#cancel = this.#owner.clock.after(Math.min(delayMs, MAX_TIMER_MS), () => {
      this.#cancel = undefined;
      // The timer may fire early: the wall clock may have been set back, or the delay was capped.
      if (this.isDue) this.#owner.onAlarm();
      else this.set(this.atMs);
    });
  }
}

/** True if an alarm at this time is so close that its object must be active. */
export function isNear(clock: Clock, atMs: number | undefined): boolean {
  return atMs !== undefined && atMs - clock.now().wallMs < NEAR_MS;
}
