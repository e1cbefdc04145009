import type { Cancel, Clock } from "../../../kernel/time/clock.ts";

/** A silence is unusual when it lasts this many times as long as the latest request took. */
const ROUND_TRIP_FACTOR = 1.5;

/**
 * Bounds of an unusual silence, as fractions of the connection's timeout. A renewal is sent with two thirds of a lease left, and
 * what remains after the silence must cover four round trips: three to connect, and one to renew.
 */
const SILENCE_FRACTION = { min: 1 / 6, max: 1 / 3 } as const;

/** Counts the unanswered requests of one connection, and reports when none of them is answered for unusually long. */
export class SilenceTimer {
  /** Number of requests sent and not yet answered. */
  inFlight = 0;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #onSilence: () => void;
  #sinceMs = 0;
  #isStopped = false;
  #roundTripMs = 0;
  #cancel: Cancel | undefined;

  /** @param onSilence called repeatedly while the silence lasts: at most six times within `timeoutMs` */
  constructor(clock: Clock, timeoutMs: number, onSilence: () => void) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#onSilence = onSilence;
  }

  /** @returns the time to pass to `answered` */
  sent(): number {
    const nowMs = this.#clock.now().monotonicMs;
    if (this.inFlight === 0) this.#sinceMs = nowMs;
    this.inFlight += 1;
    if (this.#cancel === undefined) this.#schedule(nowMs);
    return nowMs;
  }

  answered(sentMs: number): void {
    this.inFlight -= 1;
    this.#sinceMs = this.#clock.now().monotonicMs;
    this.#roundTripMs = this.#sinceMs - sentMs;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
  }

  get #dueMs(): number {
    const { min, max } = SILENCE_FRACTION;
    const unusualMs = Math.max(min * this.#timeoutMs, ROUND_TRIP_FACTOR * this.#roundTripMs);
    return this.#sinceMs + Math.min(max * this.#timeoutMs, unusualMs);
  }

  /** Replies do not move the timer, which would be costly. It fires early instead, and is set again. */
  #schedule(nowMs: number): void {
    const delayMs = Math.min(this.#dueMs - nowMs, SILENCE_FRACTION.min * this.#timeoutMs);
    this.#cancel = this.#clock.after(Math.ceil(delayMs), () => this.#check());
  }

  #check(): void {
    this.#cancel = undefined;
    if (this.inFlight === 0) return;
    const nowMs = this.#clock.now().monotonicMs;
    const isSilent = nowMs >= this.#dueMs;
    if (isSilent) this.#sinceMs = nowMs;
    this.#schedule(nowMs);
    // Timers run before sockets are read, so after a stall of this node the reply may be waiting.
    if (isSilent)
      this.#clock.endOfTurn(() => this.#sinceMs === nowMs && !this.#isStopped && this.#onSilence());
  }
}
