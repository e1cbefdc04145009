/**
 * How many of its own latest operations a node keeps, to mend the gaps of others. At 100,000 writes a second it covers 0.6 s
 * of loss; past that a snapshot is sent, which costs the size of the table instead.
 */
export const TAIL_OPERATIONS = 65_536;

/** The default of `limits.logBytes`. A full tail of names without metadata takes 20 MB. */
export const LOG_BYTES = 32 * 1024 * 1024;

/** The operations that one message carries at most. */
export const OPERATIONS_PER_MESSAGE = 1_000;

/**
 * The bytes of one such message, by estimate: it fits into a frame, also where operators allow no more than 64 KiB. What does not
 * goes in pieces, which cost more, and which the first version cannot put together.
 */
export const BYTES_PER_MESSAGE = 48 * 1024;

/** How much of a log is kept, and sent in one message. Simulations have less, so that snapshots of several parts are no rarity. */
export interface LogSizes {
  readonly tailOperations: number;
  /** At most `OPERATIONS_PER_MESSAGE`: receivers take no more. */
  readonly operationsPerMessage: number;
}

export const LOG_SIZES: LogSizes = {
  tailOperations: TAIL_OPERATIONS,
  operationsPerMessage: OPERATIONS_PER_MESSAGE,
};

/** The operations held back behind a gap, or during a snapshot, for each owner; past that the later ones are asked for again. */
export const HELD_OPERATIONS = 65_536;

/** Snapshots that a node serves at once; a further asker waits, and asks again. */
export const SNAPSHOTS_SERVED = 16;

/** The messages sent in answer to one question: bounds what waits in the outbound queue, and how long an answer takes to make. */
export const MESSAGES_PER_ANSWER = 6;

/** How long an unanswered question waits before it is asked again. */
export const RETRY_MS = 300;

/** Answers to one asker within `RETRY_MS`: a sound one needs a few, while it mends a long gap piece by piece. */
export const ANSWERS_PER_RETRY = 8;

/** A served snapshot that nobody asks about is dropped after this long. */
export const SNAPSHOT_IDLE_MS = 10_000;
