/** Pushes and calls settle within 10 s. The margin is for late timers. */
export const REQUEST_MS = 9_900;
export const JOIN_MS = 10_000;
/** How long a handle stays joined after its last user, so that a component that remounts causes no second join. */
export const LINGER_MS = 1_000;
/** How long a live handle waits for a newer value after a former owner's, before it rejoins. */
export const HOLD_BACK_MS = 1_000;
/** A connection or join that lasts this long resets its backoff. One that ends sooner counts as a failure. */
export const STABLE_MS = 1_000;
/** A connection that dies silently is noticed within twice this time. */
export const HEARTBEAT_MS = 15_000;
/** The wait for a token, and then for the transport, in the first round. It leaves a pending call time for the fallback. */
export const FIRST_ATTEMPT_MS = 4_000;
/** The same wait in later rounds. It exceeds the server's default `connectMs`, so that a slow `connect` can finish. */
export const ATTEMPT_MS = 12_000;

/** Returns a random delay of up to 0.5 s, 1 s, then 2 s, which spreads the clients of a killed server. */
export function backoffMs(failures: number): number {
  return Math.random() * Math.min(500 * 2 ** failures, 2_000);
}

/** Returns a function that gives the milliseconds since this call. */
export function stopwatch(): () => number {
  const wallMs = Date.now();
  const monotonicMs = performance.now();
  // The monotonic clock may stop while the device sleeps, and the wall clock may be set back.
  return () => Math.ceil(Math.max(Date.now() - wallMs, performance.now() - monotonicMs));
}

/** Holds at most one timeout. */
export class Timer {
  #timeout: ReturnType<typeof setTimeout> | undefined;

  set(delayMs: number, run: () => void): void {
    this.clear();
    this.#timeout = setTimeout(run, delayMs);
  }

  clear(): void {
    clearTimeout(this.#timeout);
  }
}
