import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { MAX_TIMER_MS } from "../../../kernel/time/clock.ts";
import { checkKeys, checkWholeNumber } from "../../../kernel/validation/options.ts";

/** The limits of one application on one node. All are whole numbers; times are in milliseconds. */
export type ChannelLimits = {
  /** The size of a frame from a client. Rollcall's client refuses to send a larger one; others are disconnected. Default: 256 KiB. */
  readonly frameBytes: number;
  /** The size of a join, whose parameters are kept while the client stays. A larger one is refused. Default: 8 KiB. */
  readonly joinBytes: number;
  /**
   * The estimated memory of the parameters of all joins on the node, in all its applications. Further joins are refused. By
   * default there is no fixed limit, and joins and connections are refused only when memory is short. The joins of a user
   * with many connections then also wait, so give each guest its own `id`.
   *
   * That default cannot protect a heap that is below 256 MB, or two thirds full of your own data. With `--max-heap-size`, and on
   * Deno, a heap that fills slowly can also run out, so prefer `--max-old-space-size`.
   *
   * A fixed limit counts neither channels nor presences, and counts a string twice if it has a `\u` escape or a character outside
   * Latin-1. If you set one, or `join` keeps hundreds of kilobytes, choose `sockets` and `channels` to suit your heap.
   */
  readonly joinsBytes?: number;
  /** The nesting depth of a client's payload. A deeper one is treated like a frame over `frameBytes`. Default: 100. */
  readonly payloadDepth: number;
  /**
   * Connections of both transports, including those whose `connect` is running. At the limit, a user who holds over a hundredth of
   * them loses one to each user who has at most half as many. Other new connections get HTTP 503. Users who hold many histories or
   * live objects give way in the same manner. Default: 10,000.
   */
  readonly sockets: number;
  /** Joined topics per connection. Default: 100, as in Phoenix. */
  readonly channels: number;
  /**
   * Events and joins per second from one connection, and the size of a burst. Further ones wait, and are refused if they cannot
   * start within `handlerMs` (at least 10 s), or 10 s for Rollcall's client. Default: 100.
   */
  readonly eventsPerSecond: number;
  /** Bytes per second from one connection, and the size of a burst. Default: `eventsPerSecond` times `frameBytes`. */
  readonly bytesPerSecond: number;
  /**
   * Bytes per second in large frames, divided among the active connections, of which each gets at least a hundredth. A burst may be
   * ten times that. The first 16 KiB of a frame are free. Each JSON value counts as 32 more bytes, or 1,024 if the input is invalid.
   * What joins make the server send is limited likewise. Default: 100 MiB.
   */
  readonly largeBytesPerSecond: number;
  /**
   * Unanswered events per connection, where each KiB of an event counts as one more. At the limit, further frames wait until half
   * of them are answered. Default: 1,000.
   */
  readonly inboundMessages: number;
  /** Broadcasts from other nodes that are queued per topic without history. Further ones are dropped. Default: 100,000. */
  readonly mailbox: number;
  /**
   * Unsent data per connection. A client that reads more slowly is closed. This also limits one frame, and so `presence_state`,
   * which takes about 60 bytes per presence plus its metadata. Default: 4 MiB.
   */
  readonly outboundBytes: number;
  /** The time for `connect` (then HTTP 503), and for `join`. Default: 10,000. */
  readonly connectMs: number;
  /**
   * How long an event may wait behind earlier handlers, even if its client has timed out. If a handler that is older than this
   * makes an event miss its turn, the channel is restarted. Default: 120,000.
   */
  readonly handlerMs: number;
  /** A WebSocket that is silent for this long is closed, up to 1 % later. Default: 60,000, which is two heartbeats of the client. */
  readonly idleMs: number;
  /** The time for running handlers when a channel ends, and for a client to confirm a close. Default: 5,000. */
  readonly closeMs: number;
  /**
   * How long the node waits for the others to confirm new subscriptions. The first join of a topic waits for at most two such
   * rounds. After that the client is admitted, and may miss broadcasts of a lagging node. Default: 1,000.
   */
  readonly settleMs: number;
  /** How long a poll waits for messages, and a batch for reading to resume. Clients give up after 20 s. Default: 10,000. */
  readonly pollMs: number;
  /** Frames per long-polling request. Further ones are ignored, as in Phoenix. Default: 100. */
  readonly batchLines: number;
  /** The size of a long-polling request. A larger one gets HTTP 413. Default: 8,000,000. */
  readonly batchBytes: number;
  /**
   * The total size of all long-polling requests in progress. The first `batchesBytes / sockets` bytes of each do not count, so
   * that a few large requests cannot block the small ones. The real total is therefore at most twice this. Requests that find no
   * room get HTTP 408. Default: 64 MiB.
   */
  readonly batchesBytes: number;
  /** The time to transfer a long-polling request or response. Default: 20,000. */
  readonly transferMs: number;
  /** The size of the messages that a topic with history keeps. Default: 256 KiB. */
  readonly historyBytes: number;
  /** How long a topic with history keeps a message. Default: 300,000. */
  readonly historyMs: number;
  /** The total size of this node's broadcasts that are not saved yet. Further ones reject. Default: 16 MiB. */
  readonly historyQueueBytes: number;
};

const DEFAULT_LIMITS: ChannelLimits = {
  frameBytes: 256 * 1024,
  joinBytes: 8 * 1024,
  payloadDepth: 100,
  sockets: 10_000,
  channels: 100,
  eventsPerSecond: 100,
  bytesPerSecond: 100 * 256 * 1024,
  largeBytesPerSecond: 100 * 1024 * 1024,
  inboundMessages: 1_000,
  mailbox: 100_000,
  outboundBytes: 4 * 1024 * 1024,
  connectMs: 10_000,
  handlerMs: 120_000,
  idleMs: 60_000,
  closeMs: 5_000,
  settleMs: 1_000,
  pollMs: 10_000,
  batchLines: 100,
  batchBytes: 8_000_000,
  batchesBytes: 64 * 1024 * 1024,
  transferMs: 20_000,
  historyBytes: 256 * 1024,
  historyMs: 300_000,
  historyQueueBytes: 16 * 1024 * 1024,
};

const RANGES: Readonly<Record<string, readonly [min: number, max: number]>> = {
  // The protocol's own frames must fit. A topic and two references have up to 255 bytes each, and JSON may escape one as six.
  outboundBytes: [8 * 1024, MAX_TIMER_MS],
  joinsBytes: [1, Number.MAX_SAFE_INTEGER],
  // The largest mailbox that a node allows.
  mailbox: [1, 10_000_000],
  // The check recurses, and must not overflow the stack.
  payloadDepth: [1, 1_000],
};

/**
 * Adds the defaults. Undefined values are ignored.
 *
 * @throws InvalidArgumentError if a limit is unknown, or not a whole number in its range
 */
export function checkLimits(given: Readonly<Record<string, number | undefined>> = {}): ChannelLimits {
  if (typeof given !== "object" || given === null)
    throw new InvalidArgumentError("limits", given, "an object");
  checkKeys(given, new Set([...Object.keys(DEFAULT_LIMITS), "joinsBytes"]), "limits", "limits.");
  const limits = { ...DEFAULT_LIMITS };
  for (const [limit, value] of Object.entries(given)) {
    if (value === undefined) continue;
    const [min, max] = RANGES[limit] ?? [1, MAX_TIMER_MS];
    checkWholeNumber(`limits.${limit}`, value, max, min);
    limits[limit as keyof ChannelLimits] = value;
  }
  if (given["bytesPerSecond"] === undefined)
    limits.bytesPerSecond = limits.eventsPerSecond * limits.frameBytes;
  return limits;
}
