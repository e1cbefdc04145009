/** Pushes and calls settle within 10 s. The margin is for late timers. */
export const REQUEST_MS = 9_900;
/** A request that the server's rate limit would delay beyond this age is not sent, since its reply would hardly be in time. */
export const LATEST_START_MS = 9_200;
export const JOIN_MS = 10_000;
/** How long a handle stays joined after its last user, so that a component that remounts causes no second join. */
export const LINGER_MS = 1_000;
/** How long a live handle waits for a newer value after a former owner's, before it rejoins. */
export const HOLD_BACK_MS = 1_000;
/** A connection or join that lasts this long resets its backoff. One that ends sooner counts as a failure. */
export const STABLE_MS = 1_000;
/** A connection that dies silently is noticed within twice this time. */
export const HEARTBEAT_MS = 15_000;
/** How long the server may take to answer after the network has changed or the page has woken up. */
export const CHECK_MS = 3_000;
/** A WebSocket that is cut sooner than this may be a proxy's victim. */
export const TRIAL_MS = 5_000;
/** How long a client without topics keeps its connection, so that a change of view needs no new one. */
export const UNUSED_MS = 5_000;
/** The longest time between two attempts with a token that the server refuses. */
export const REFUSED_MS = 15_000;
/** The longest time between two calls of `token()` by a refused client. */
export const TOKEN_MS = 1_500;
/** The longest time between two attempts of a polling client to open a WebSocket. */
export const UPGRADE_MS = 30_000;
/** A renewal starts at most this long before the expiry. Timers of background tabs can be a minute late. */
const RENEWAL_LEAD_MS = 90_000;
/** A renewal this close to the expiry would hardly finish. */
export const MIN_RENEWAL_MS = 400;
/** Longer timeouts fire at once. */
const MAX_TIMER_MS = 2 ** 31 - 1;
/** The wait for a token, for the transport, and for the first reply, each, in the first round. It leaves a pending call time for the fallback. */
export const FIRST_ATTEMPT_MS = 4_000;
/** The same wait in later rounds. It exceeds the server's default `connectMs`, so that a slow `connect` can finish. */
export const ATTEMPT_MS = 12_000;

/** Returns a random delay of up to 0.5 s, 1 s, then 2 s, which spreads the clients of a killed server. */
export function backoffMs(failures: number): number {
  return Math.random() * Math.min(500 * 2 ** failures, 2_000);
}

/** Returns a delay that doubles from 1 s up to `maxMs`, less a random part of up to half. */
export function slowBackoffMs(failures: number, maxMs: number): number {
  return (1 - Math.random() / 2) * Math.min(1_000 * 2 ** failures, maxMs);
}

/** Returns the time until the next renewal of a token. */
export function renewalMs(expiresInMs: number): number {
  return Math.min(Math.max(expiresInMs / 2, expiresInMs - RENEWAL_LEAD_MS), MAX_TIMER_MS);
}

/** Returns a function that gives the milliseconds since this call. */
export function stopwatch(): () => number {
  const wallMs = Date.now();
  const monotonicMs = performance.now();
  // The monotonic clock may stop while the device sleeps, and the wall clock may be set back.
  return () => Math.ceil(Math.max(Date.now() - wallMs, performance.now() - monotonicMs));
}

export const nextTask = (): Promise<void> => new Promise((resolve) => setTimeout(resolve));

/** Holds at most one timeout. */
export class Timer {
  #timeout: ReturnType<typeof setTimeout> | undefined;

  /** Only the timeouts of `simulate` have `toBackground`. It marks an endless routine, so that quiet time can be skipped. */
  set(delayMs: number, run: () => void): { toBackground?(): void } {
    this.clear();
    this.#timeout = setTimeout(run, delayMs);
    return this.#timeout as never;
  }

  clear(): void {
    clearTimeout(this.#timeout);
  }
}

/** The use of a rate limit, as the time that it takes to pay off. The server counts in the same way. */
export class Budget {
  #paidAtMs = 0;

  /** How long something of this cost must wait. */
  waitMs(costMs: number, burstMs = 1_000): number {
    return Math.max(0, this.#paidAtMs - performance.now() - Math.max(0, burstMs - costMs));
  }

  spend(costMs: number): void {
    this.#paidAtMs = Math.max(this.#paidAtMs, performance.now()) + costMs;
  }

  /** Spends and returns 0, or else returns the wait. */
  take(costMs: number, burstMs?: number): number {
    const waitMs = this.waitMs(costMs, burstMs);
    if (waitMs === 0) this.spend(costMs);
    return Math.ceil(waitMs);
  }
}

/** The pauses double from `first` to `last`. The series ends if nothing is asked for `last` after a run. */
const PAUSE_MS = { first: 250, last: 2_000 } as const;

/**
 * Runs a task in a later turn, and ever more seldom while it is asked for again and again. What the task shows can make a page
 * render, and a render can ask for the task.
 */
export class Damper {
  readonly #timer = new Timer();
  #idleMs = stopwatch();
  #pauseMs = 0;
  #isDue = false;

  constructor(private readonly task: () => void) {}

  ask(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    if (this.#idleMs() > PAUSE_MS.last) this.#pauseMs = 0;
    this.#timer.set(Math.max(0, this.#pauseMs - this.#idleMs()), () => {
      this.#isDue = false;
      this.#idleMs = stopwatch();
      this.#pauseMs = Math.min(2 * this.#pauseMs || PAUSE_MS.first, PAUSE_MS.last);
      this.task();
    });
  }

  cancel(): void {
    this.#isDue = false;
    this.#timer.clear();
  }
}
