/**
 * Identifies how much of the log a node has applied. Nodes with the same `epoch` and `count` must have the same `digest`.
 * Otherwise they have read different logs, and their states differ. A mark adds 15 to 25 bytes to an entry, and half a microsecond
 * to reading it.
 */
export interface LogMark {
  /** The epoch of the last applied `lost` note, or 0 if there was none. Only increases, and is never reused. */
  readonly epoch: number;
  /** Number of entries applied in this epoch. Not the stream sequence number, which can differ between copies of the stream. */
  readonly count: number;
  /** A 53-bit running digest of those entries and their timestamps, in order. */
  readonly digest: number;
}

export const LOG_START: LogMark = { epoch: 0, count: 0, digest: 0x5eed };
