/** Claims that one arbiter lets wait at once, over all names. Past that a claim gets no answer, and is sent again. */
export const WAITING_CLAIMS = 100_000;

/** How long a question between nodes waits for its answer before it is asked again. */
export const RETRY_MS = 300;

/** Unanswered commands that are sent again in one tick, in bytes. Those that have waited longest go first. */
export const RESENT_BYTES = 128 * 1024;

/**
 * What a command of another node counts against `limits.inboundBytes`, besides its name and metadata. It takes a quarter of that:
 * mailboxes may be full at the same time.
 */
export const SERVED_BYTES = 4_096;

/** Answers kept to requests of other nodes, in case they did not arrive and the request comes again. */
export const ANSWERS_KEPT = 4_096;

/**
 * The nodes that are down for which it is remembered what was given up at them, and what was registered for them: should they
 * come back, it is withdrawn. Past that the one that went first is forgotten.
 */
export const DOWN_NODES_KEPT = 64;

/** Names whose registrations are kept as they were last looked up. Past that all are made anew. */
export const LOOKUPS_KEPT = 131_072;

/**
 * Names of which it is remembered that a node has them that this one has not met. Past that the oldest is forgotten, and whoever
 * takes that name may have a clash about it.
 */
export const UNMET_HOLDERS_KEPT = 100_000;

/** Commands that may wait at one owner for one name. */
export const QUEUED_PER_NAME = 10_000;

/** A coordinator that could not collect all promises within this time lets go of them and starts again. */
export const PROMISE_MS = 2_000;

/**
 * The names of which each node remembers lately ended registrations, twice over: at 100,000 ends a second, those of the last
 * 40 ms at least. Past that a reader whose log of one node lags more than this may see such a registration for a moment.
 */
export const ENDS_REMEMBERED = 4_096;

/** The same, of one name: one for each of the nodes that held it last. */
export const ENDS_REMEMBERED_PER_NAME = 4;

/**
 * The clashes that each node remembers having heard of, and those among its own names that it tells of whoever was out
 * of reach. Past that the oldest is forgotten: some watchers are not told of it, or told twice.
 */
export const CLASHES_REMEMBERED = 4_096;
