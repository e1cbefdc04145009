import { MAX_MARK } from "../../lease/codec/limits.ts";
import { MAX_TOKEN } from "../../lease/limits.ts";

/** Minimum number of log entries between snapshots. Also at least twice the number of sessions and votes, to amortize the cost. */
export const ENTRIES_PER_SNAPSHOT = 1_024;

/**
 * Number of log entries before the first snapshot, which comes early because only a log with a snapshot can free space when its
 * stream is full. Also the interval between snapshots while the log has a hole to get rid of.
 */
export const ENTRIES_PER_URGENT_SNAPSHOT = 64;

/**
 * Maximum entry bytes between snapshots, or twice the snapshot size if that is more. One entry can be as large as the server
 * allows.
 */
export const BYTES_PER_SNAPSHOT = 16_777_216;

/** Entries stay in the log for `ttlMs`, so that a node can resume after a break, unless the log exceeds this many bytes. */
export const MAX_RETAINED_BYTES = 8_388_608;

/** If the stream has a size limit, the retained entries, and those between two snapshots, take at most that limit divided by this number. */
export const SNAPSHOTS_PER_STREAM = 8;

/** Maximum number of entries buffered until the snapshot that they follow has been read. */
export const MAX_BUFFERED = 1_000_000;

/**
 * Epochs increase in steps of this size, and the lower bits are random. So two nodes that report a lost log at the same time pick
 * different epochs, and all readers continue from the higher one, whatever order they read them in.
 */
export const EPOCH_STEP = 2 ** 20;

/**
 * Maximum increase of the epoch per entry: 1,024 losses. A node that really is further ahead needs several notes. Without this
 * limit, one bad value could use up all epochs. With it, that takes four million entries.
 */
export const MAX_EPOCH_JUMP = 1_024 * EPOCH_STEP;

/** Tokens up to this value are always plausible: wall-clock times up to the year 2112, in microseconds. */
export const MAX_PLAUSIBLE_TOKEN = Math.floor(MAX_TOKEN / 2);

/** Above `MAX_PLAUSIBLE_TOKEN`, the maximum increase over the highest token so far. Using up the remaining tokens takes a million entries. */
export const MAX_TOKEN_JUMP = 2 ** 32;

/** The highest epoch that may follow this one. Like `maxNextToken`, it depends only on the replicated state, so all readers agree. */
export function maxNextEpoch(epoch: number): number {
  return Math.min(MAX_MARK, epoch + MAX_EPOCH_JUMP);
}

/** Returns the highest token that a `lost` note may report, given the highest token so far. */
export function maxNextToken(maxToken: number): number {
  return Math.max(MAX_PLAUSIBLE_TOKEN, maxToken + MAX_TOKEN_JUMP);
}

/** Maximum number of `lost` notes that a node writes per `ttlMs`. The guard period after a note covers that whole time anyway. */
export const LOSS_REPORTS_PER_TTL = 6;

/** Maximum number of its own sessions for which a node remembers whether a log reset ended them. It uses one session at a time. */
export const MAX_TRACKED_SESSIONS = 64;

/** Number of request outcomes that one connection remembers. Two reports about the same request arrive within milliseconds. */
export const MAX_TRACKED_OUTCOMES = 1_024;

/** Number of expiry checks per `ttlMs`. Sessions expire about one check interval late. */
export const CHECKS_PER_TTL = 50;

/** Maximum number of sessions that a node reports as expired in one check. The rest follow in the next check. */
export const MAX_EXPIRIES_PER_CHECK = 256;

/** Idle heartbeat interval of the log consumer, in milliseconds. NATS requires at least 100. */
export const HEARTBEAT_MS = 500;

/**
 * Bounds of the silence timeout, in milliseconds, which is otherwise a third of `ttlMs`. A connection that gets nothing from the
 * log for that long is dropped: the consumer's server may have stopped, for example. The minimum is three heartbeats.
 */
export const SILENCE_TIMEOUT_MS = { min: 1_500, max: 5_000 } as const;

/** How long a request to JetStream may go unanswered before it is sent again, in milliseconds, if that is harmless. */
export const REPEAT_REQUEST_MS = 750;

/** The timeout that package `nats` gets, in milliseconds. It counts the node's own stalls, so it only cleans up after ours. */
export const PACKAGE_TIMEOUT_MS = 300_000;

/** Reconnect backoff, in milliseconds. Random, with a cap that doubles from `first` to `last`. Retries never stop. */
export const REDIAL_MS = { first: 100, last: 2_000 } as const;

/**
 * Delay before reporting that the stream rejected a request, in milliseconds. Random, with a cap that doubles from `first` to
 * `last`.
 */
export const REFUSAL_BACKOFF_MS = { first: 20, last: 500 } as const;

/** Timeout for the initial read of the log, in milliseconds. */
export const CATCH_UP_TIMEOUT_MS = 60_000;

/** How long a stream beyond a leaf connection may take to answer, in milliseconds. Without any subscriber, there is no wait. */
export const STREAM_PROBE_MS = 1_500;

/** How often that stream must answer before a node reports it. A local stream that is being created or deleted can answer once. */
export const STREAM_PROBES = 2;

/** How long a starting node waits for the greetings of the other servers if the stream exists. One that hangs delays its first lock. */
export const GREETING_WAIT_MS = 250;

/** How much of a server's id identifies its run. Each entry carries it. Twelve characters have 44 random bits and a checksum. */
export const RUN_LENGTH = 12;

/** How long closing waits for pending writes, in milliseconds. A hung server must not block it. */
export const CLOSE_TIMEOUT_MS = 1_000;

/** How long the stream may reject everything before a warning is logged, in milliseconds. It is leaderless during each election. */
export const REFUSAL_GRACE_MS = { full: 1_000, leaderless: 12_000 } as const;

/** Interval at which that warning is repeated while the stream keeps rejecting entries, in milliseconds. */
export const WARNING_REPEAT_MS = 60_000;
