import { type Cancel, type Clock, LONGEST_MS } from "../../../kernel/clock.ts";
import { doubled } from "../../../kernel/random.ts";
import { hookTurn, type Turn } from "../../turn.ts";

/** How long until an alarm whose handler threw goes off again. */
const AGAIN_MS = { first: 2_000, last: 3_600_000 } as const;

/** An object whose alarm is due so soon is not put away after `idleMs`, and one that is put away is started: the timer is with it. */
export const NEAR_MS = 40_000;

/** An object that was evicted with a near alarm is started this long before it. One with less than twice that is not evicted. */
export const WAKE_AHEAD_MS = 1_000;

const FAILED = "onAlarm of an object threw an error.";

export interface AlarmOwner {
  readonly clock: Clock;
  onAlarm(): void;
}

/** The one alarm of an activation: when it is due, and the timer for that. */
export class Alarm {
  /** In milliseconds since 1970. Undefined: there is none. */
  atMs: number | undefined;
  readonly #owner: AlarmOwner;
  #cancel: Cancel | undefined;
  #failures = 0;
  /** The alarm that `onAlarm` is running for, until it sets another. */
  #ringingMs: number | undefined;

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

  /** Also true while a failed `onAlarm` waits for its next try, which a new activation would make at once. */
  get isImminent(): boolean {
    return this.atMs !== undefined && this.atMs - this.#owner.clock.now().wallMs < 2 * WAKE_AHEAD_MS;
  }

  /** What a save in the middle of a call stores: an alarm that is ringing stays due until `onAlarm` has returned. */
  get pendingMs(): number | undefined {
    return this.atMs ?? this.#ringingMs;
  }

  /** The turn that runs `onAlarm`. */
  turn(
    onAlarm: Turn["run"],
    isAwaited: () => boolean,
    warn: (message: string, error: unknown) => void,
  ): Turn {
    return hookTurn("onAlarm", {
      run: (self) => {
        const { atMs, isDue } = this;
        // An earlier turn may have changed the alarm.
        this.set(isDue ? undefined : atMs);
        if (!isDue) return undefined;
        this.#ringingMs = atMs;
        return onAlarm(self);
      },
      isAwaited,
      answer: () => {
        this.#failures = 0;
      },
      fail: (error) => {
        warn(this.atMs === undefined ? FAILED : `${FAILED} It runs again later.`, error);
        // It is never given up, and rings ever more rarely.
        this.stop();
        this.#after(doubled(AGAIN_MS, this.#failures));
        this.#failures += 1;
      },
    });
  }

  /** The present turn is over. */
  endTurn(): void {
    this.#ringingMs = undefined;
  }

  set(atMs: number | undefined): void {
    this.stop();
    this.#ringingMs = undefined;
    this.atMs = atMs;
    if (atMs !== undefined) this.#after(Math.max(0, atMs - this.#owner.clock.now().wallMs));
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #after(delayMs: number): void {
    this.#cancel = this.#owner.clock.after(Math.min(delayMs, LONGEST_MS), () => {
      this.#cancel = undefined;
      // The calendar may have been set back, and a timer has a longest time.
      if (this.isDue) this.#owner.onAlarm();
      else this.set(this.atMs);
    });
  }
}

/** Whether an alarm of that time needs its object running. */
export function isNear(clock: Clock, atMs: number | undefined): boolean {
  return atMs !== undefined && atMs - clock.now().wallMs < NEAR_MS;
}
