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

/** After `acceptMs`, a drain asks this often whether strict names have waiters, in up to eight full requests to each server. */
export const OFFER = { everyMs: 250, names: 2_048 } as const;

/** The most permits of one lock. While all are taken, a node with waiting callers has a request in the queue of each. */
export const MAX_PERMITS = 100;

/**
 * While a writer waits, its lock's nodes look every `recheckMs` for callers that cannot take their turn. A caller with `ifAvailable`
 * waits `newsMs` before it gives way to a caller on another node, which may have finished while the news is still on its way.
 * Without a writer, a node shows its callers only once one has waited `lateMs`, and then only that often.
 */
export const LINE = { recheckMs: 500, newsMs: 50, lateMs: 1_000 } as const;

/** The check that a peer uses the same lease servers. */
export const SERVER_CHECK = {
  /** How long grants wait for a peer's answer. A hung peer delays them this long, once. A slower peer that differs is found too late. */
  waitMs: 2_000,
  /** How long a late answer still counts. */
  callMs: 10_000,
  /** The least time between two questions to a peer that differs, or gave no verdict. */
  pauseMs: 1_000,
  /** The pause after the servers have refused a probe for which grants wait. */
  retryMs: 100,
  /** The timeout of a probe, and of a lookup for a peer. A node runs at most `maxLookups` of those at a time. */
  lookupMs: 5_000,
  maxLookups: 1_024,
} as const;
