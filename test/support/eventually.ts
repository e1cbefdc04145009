/** The timeout for waits in tests. It is not an assertion: it only fails a hanging test with a useful message. */
export const WAIT_TIMEOUT_MS = 120_000;
/**
 * The polling interval is a fraction of the time waited so far, because polling takes CPU time from the processes under
 * test.
 */
const POLL = { part: 1 / 20, leastMs: 2, mostMs: 100 } as const;

/** Polls until the condition is true. On timeout, it rejects with the condition and the last observed state. */
export async function eventually(
  condition: () => boolean | Promise<boolean>,
  options: { what?: () => string } = {},
): Promise<void> {
  const beganMs = performance.now();
  while (!(await condition())) {
    const waitedMs = performance.now() - beganMs;
    if (waitedMs > WAIT_TIMEOUT_MS) {
      const seen = options.what === undefined ? "" : `; ${options.what()}`;
      throw new Error(`has not come true: ${condition.toString()}${seen}`);
    }
    await pause(Math.min(POLL.mostMs, Math.max(POLL.leastMs, waitedMs * POLL.part)));
  }
}

/** Sleeps. Use it only between polls, or to check that something does NOT happen. Never use it to wait for an event. */
export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
