import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";

/** Far below the time for which a new host grants no lease, so that a clock that lags this much still gives higher tokens. */
const TOLERANCE_MS = 1_000;

/**
 * The time that the nodes of an embedded bus agree on, and take their fencing tokens from. A killed host takes its latest tokens
 * with it, and the wall clock may have been set back. So this clock reads the wall clock only once, and never goes back. Each
 * node announces it on connecting, and all follow the one that is furthest ahead.
 */
export class SharedClock {
  readonly #clock: Clock;
  #originMs: number;

  constructor(clock: Clock) {
    const { monotonicMs, wallMs } = clock.now();
    this.#clock = clock;
    this.#originMs = wallMs - monotonicMs;
  }

  readonly nowMs = (): number => this.#originMs + monotonicNow(this.#clock);

  /** Returns true if this node must announce its time: the other node lags, or this one did, and may have read the news late. */
  follow(announcedMs: number): boolean {
    const lagMs = announcedMs - this.nowMs();
    if (lagMs > 0) this.#originMs += lagMs;
    return Math.abs(lagMs) > TOLERANCE_MS;
  }
}
