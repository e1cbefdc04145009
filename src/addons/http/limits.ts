import { usableHeapBytes } from "../../kernel/memory/process-memory.ts";

/**
 * The limits of the HTTP service. Anything over a limit is rejected with the code `LIMIT_EXCEEDED` and the limit's name, or is
 * dropped and counted.
 */
export interface ServiceLimits {
  /**
   * Maximum size of a request body, also after decompression. The node's `messageBytes` and `metadataBytes` also apply to
   * messages and metadata. An import of states is exempt, but must arrive within `requestMs`. Default: 1 MiB.
   */
  readonly bodyBytes: number;
  /** Maximum size of a request's headers. Default: 16 KiB. */
  readonly headerBytes: number;
  /** How long a client may take to send a request, in milliseconds. Default: 30,000. */
  readonly requestMs: number;
  /**
   * How long a connection may be idle, in milliseconds. Keep it above the load balancer's idle timeout to avoid sporadic 502
   * errors. Default: 75,000.
   */
  readonly keepAliveMs: number;
  /**
   * Maximum open connections. Further connections are closed immediately. The same limit applies separately to requests
   * forwarded to other servers of the cluster, and to requests forwarded from them. Default: 20,000.
   */
  readonly connections: number;
  /** The sustained rate of requests per client address. It also applies to WebSocket messages. Default: 5,000. */
  readonly requestsPerSecond: number;
  /** The burst size of that rate limit. Default: 10,000. */
  readonly requestBurst: number;
  /** Maximum open sessions. Default: 10,000. */
  readonly sessions: number;
  /**
   * Maximum total of names, strict names, memberships and monitors per session, including pending requests. Names that others
   * register for the session count with a delay. Default: 10,000.
   */
  readonly holdings: number;
  /**
   * Maximum number of events queued for a session's client. Beyond it, messages are dropped and counted, and calls fail.
   * The report of a lost name is still queued, but the session ends if this many plus `holdings` events are then unread.
   * Default: 1,000.
   */
  readonly inboxEvents: number;
  /** Like `inboxEvents`, for the total size of the events. Default: 4 MiB. */
  readonly inboxBytes: number;
  /**
   * Maximum size of all sessions' queued events. Beyond it, each session gets only its share: this limit divided by `sessions`.
   * Once half of it is in use, a session that holds more than its share forgets messages that it has already sent to its client. A
   * client that resumes then does not get those again, and sees a gap in the events' numbers. Default: 1/8 of the heap limit, or
   * less while memory is short.
   */
  readonly totalInboxBytes: number;
  /** Maximum calls that a session's client has not answered yet. Default: 1,000. */
  readonly pendingReplies: number;
  /** How long a session's client has to answer a call, in milliseconds. Default: 30,000. */
  readonly replyMs: number;
  /** Maximum open `/v1/watch` streams. Default: 10,000. */
  readonly watchers: number;
  /**
   * Changes retained per watched table, for slow clients and those that resume with `Last-Event-ID`. A client further behind
   * gets a resync. Default: 10,000.
   */
  readonly watchLog: number;
  /** Maximum size of the retained changes of all tables together. Default: 1/16 of the heap limit. */
  readonly watchLogBytes: number;
  /** How long a stream's client may leave written data unread, in milliseconds. The stream is then closed. Default: 30,000. */
  readonly stallMs: number;
  /**
   * Lifetime of a session's event stream, in milliseconds. The client must then reconnect, which proves that it is alive.
   * If a client dies unnoticed, its session can thus last for this time plus its `ttlMs`. Default: 300,000.
   */
  readonly streamMs: number;
  /**
   * Maximum unsent bytes per WebSocket, on top of `inboxBytes`. Beyond their sum, it closes and the session's grace period
   * begins. Default: 4 MiB.
   */
  readonly socketBytes: number;
  /** Maximum pending calls, registrations and lookups on one node. Default: 10,000. */
  readonly waits: number;
}

const KIB = 1024;
const MIB = 1024 * KIB;
const HEAP_BYTES = usableHeapBytes();

export const DEFAULT_LIMITS: ServiceLimits = {
  bodyBytes: MIB,
  headerBytes: 16 * KIB,
  requestMs: 30_000,
  // AWS load balancers and nginx keep idle connections for 60 s.
  keepAliveMs: 75_000,
  connections: 20_000,
  requestsPerSecond: 5_000,
  requestBurst: 10_000,
  sessions: 10_000,
  holdings: 10_000,
  inboxEvents: 1_000,
  inboxBytes: 4 * MIB,
  totalInboxBytes: Math.floor(HEAP_BYTES / 8),
  pendingReplies: 1_000,
  replyMs: 30_000,
  watchers: 10_000,
  watchLog: 10_000,
  watchLogBytes: Math.floor(HEAP_BYTES / 16),
  stallMs: 30_000,
  streamMs: 300_000,
  socketBytes: 4 * MIB,
  waits: 10_000,
};

/** How long a session lives without client activity, in milliseconds. */
export const SESSION_TTL = { min: 1_000, max: 3_600_000, byDefault: 30_000 } as const;
/** How long a session survives after its WebSocket drops, in milliseconds. */
export const SESSION_GRACE = { min: 0, max: 300_000, byDefault: 2_000 } as const;
/** The maximum timeout that a request may specify. */
export const MAX_WAIT_MS = 600_000;
/** The default and maximum number of entries per page. */
export const PAGE_SIZE = { byDefault: 100, max: 1_000 } as const;
