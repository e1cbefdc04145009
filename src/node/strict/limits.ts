/**
 * The maximum number of cached holders, excluding names held on this node. Beyond it, the oldest entry is evicted, which is safe
 * because entries are only hints.
 */
export const MAX_CACHED_HOLDERS = 10_000;

/** The number of most recent `leaseAsk` questions whose answers are accepted. No more than this are sent in a sixth of `ttlMs`. */
export const MAX_PENDING_QUESTIONS = 10_000;

/**
 * Extra time added to a lease command's timeout, in milliseconds. Normally the quorum machine times out first, and reports the
 * reason. This backstop fires only if the event loop stalled before the machine got the command, or after a bug.
 */
export const BACKSTOP_MS = 100;

/**
 * The maximum number of strict registrations in flight, excluding those with `wait`: about 50 ms of work. With more, replies
 * would arrive after their timeouts, and all requests would be retried. Further registrations are queued.
 */
export const MAX_IN_FLIGHT = 512;

/**
 * The initial and maximum backoff before messages go again to a process that has refused them, but still seems to hold the name.
 * It doubles each time.
 */
export const RETRY_MS = { first: 10, last: 250 } as const;

/** The maximum number of leases in one page of a listing, so that a page does not block the event loop at either end. */
export const MAX_PAGE_ROWS = 2_048;

/**
 * The check that a peer uses the same lease servers. A node asks each peer at most `maxTries` times, `pauseMs` apart. After
 * `maxEarlyTries`, it asks only about a lease that has outlasted a pause, so that short locks cannot use up all tries. A node runs
 * at most `maxLookups` lookups for its peers at a time, each for at most `lookupMs`.
 */
export const SERVER_CHECK = {
  maxTries: 10,
  maxEarlyTries: 4,
  pauseMs: 1_000,
  maxLookups: 1_024,
  lookupMs: 2_000,
} as const;
