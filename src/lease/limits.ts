/** Maximum number of names in one request to a lease server. A server handles this many in well under a millisecond. */
export const ITEMS_PER_REQUEST = 256;

/** Maximum number of waiters for one name on one server. A waiter that finds the queue full is not queued there, but still polls. */
export const WAITERS_PER_NAME = 10_000;

/**
 * How long a free name is reserved for the first waiter, in milliseconds on the server's clock: a little more than two round
 * trips. Each dead waiter delays the waiters behind it by this much.
 */
export const RESERVATION_MS = 250;

/**
 * The time that a waiter for an overloaded name must have left to get a place in the queue: `share` of its timeout, but at
 * most `maxMs`. With less, handovers fail on busy nodes and with distant servers. With more, more waiters are overtaken.
 */
export const HANDOVER = { share: 0.5, maxMs: 1_000 } as const;

/**
 * A name is overloaded after `missedTurns` in a row. Fewer also follow one slow holder, whose backlog must be served in order.
 * A node then queues `batch` waiters at a time. With one, every handover would cross the bus. This does not affect
 * waiters whose timeout is `patientTimeouts` times that of the waiter that missed its turn.
 */
export const OVERLOAD = { missedTurns: 3, batch: 2, patientTimeouts: 1.1 } as const;

/** The highest token. Every store and language can represent integers up to this value. As microseconds, it is the year 2255. */
export const MAX_TOKEN = Number.MAX_SAFE_INTEGER;

/** Maximum number of lease servers in one store. Held names are grouped by the servers that voted for them: up to 2^7 groups. */
export const MAX_SERVERS = 7;

/** Maximum number of commands (`register`, `lookup`) per node that wait for lease servers at the same time. */
export const MAX_COMMANDS = 100_000;

/** Maximum number of in-flight requests per server. Beyond it, a command treats the server as unreachable and retries shortly. */
export const MAX_IN_FLIGHT = 10_000;

/** Room beyond `MAX_IN_FLIGHT` for the renewals of one `ttlMs`, so that other requests cannot crowd them out during a stall. */
export const EXTRA_RENEWALS = 6;

/**
 * Maximum number of overdue, unacknowledged vote releases per server. Beyond it, the node closes its session on that server,
 * which releases all of the session's votes, and opens a new one. If held names depend on the session, the node instead stops
 * requesting new votes from that server.
 */
export const MAX_PENDING_RELEASES = 16_384;

/** Maximum number of concurrent ballots per node. Two full requests per server: enough to keep it busy, yet quick to finish. */
export const MAX_CONCURRENT_BALLOTS = 512;

/** Backoff between attempts to acquire a contended name, in milliseconds. Random, with a cap that doubles from `first` to `last`. */
export const BACKOFF_MS = { first: 4, last: 64 } as const;

/**
 * A waiter's polling interval, in milliseconds: `next` for the first waiter, plus `perPlace` for each waiter ahead of it, and at
 * least `perWaiter` times the number of waiters on its node. A node's first waiter for a name counts only such first waiters.
 * Polling detects dead waiters, recovers from lost release notifications, and restores tickets that a server has dropped.
 */
export const POLL_MS = { next: 500, perPlace: 250, perWaiter: 1 } as const;

/** Minimum size of a JetStream stream: enough for a few names and for the entries between two snapshots. */
export const MIN_STREAM_BYTES = 65_536;
