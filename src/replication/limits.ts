/**
 * Number of its own latest operations that a node keeps to fill gaps at other nodes. At 100,000 writes a second this covers 0.6 s
 * of loss. A longer gap needs a snapshot, whose cost is the size of the table.
 */
export const RETAINED_OPERATIONS = 65_536;

/** Default for `limits.logBytes`. A full log of names without metadata takes 20 MB. */
export const LOG_BYTES = 32 * 1024 * 1024;

/** Maximum operations in one message. */
export const OPERATIONS_PER_MESSAGE = 1_000;

/**
 * Maximum estimated bytes of operations in one message, so that it fits into a frame even if the bus allows only 64 KiB. Larger
 * messages are sent in pieces, which cost more and which the first release cannot reassemble.
 */
export const BYTES_PER_MESSAGE = 48 * 1024;

/** Log retention and message size. Simulations use small values, so that multi-part snapshots are common. */
export interface LogSizes {
  readonly tailOperations: number;
  /** At most `OPERATIONS_PER_MESSAGE`, since receivers reject larger messages. */
  readonly operationsPerMessage: number;
}

export const LOG_SIZES: LogSizes = {
  tailOperations: RETAINED_OPERATIONS,
  operationsPerMessage: OPERATIONS_PER_MESSAGE,
};

/** Maximum operations buffered per owner behind a gap or during a snapshot. Later ones are dropped and requested again. */
export const MAX_BUFFERED_OPERATIONS = 65_536;

/** Maximum snapshots that a node serves at once. Further requests are ignored, and their senders retry. */
export const MAX_CONCURRENT_SNAPSHOTS = 16;

/** Maximum messages in reply to one request. This bounds the outbound queue and the time to build a reply. */
export const MESSAGES_PER_REPLY = 6;

/** How long to wait for a reply before resending a request. */
export const RETRY_MS = 300;

/** Maximum replies to one peer within `RETRY_MS`. A healthy peer needs a few while it fills a long gap. */
export const REPLIES_PER_RETRY = 8;

/** A snapshot being served is dropped after this long without a request for it. */
export const SNAPSHOT_IDLE_MS = 10_000;
