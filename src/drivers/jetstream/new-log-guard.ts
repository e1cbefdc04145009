import { NEW_LOG_GUARD_MS } from "../../lease/limits.ts";
import type { LogPosition } from "./replica.ts";

/**
 * Withholds this node's grants and lookups while the log is new, because it may replace one that was lost:
 * 1. the server restarts without its volume; 2. a starting node creates the stream, as at a first start; 3. a holder has not
 * reconnected yet, and relies on the lost log. When any node of that log reconnects, it ends its leases and writes a `lost` note.
 */
export class NewLogGuard {
  readonly #guardMs: number;
  readonly #nowMs: () => number;
  /** When the guard ends, on this node's monotonic clock. */
  #untilMs = Number.NEGATIVE_INFINITY;
  /** When the log's first message was stored, on the server's clock. */
  #firstWrittenMs: number | undefined;

  /** @param expiryMs the time after which every lease of a lost log has expired, so that a longer guard would not help */
  constructor(expiryMs: number, nowMs: () => number) {
    this.#guardMs = Math.min(NEW_LOG_GUARD_MS, expiryMs);
    this.#nowMs = nowMs;
  }

  get waitMs(): number {
    return Math.max(0, Math.ceil(this.#untilMs - this.#nowMs()));
  }

  /** Begins a guard if this node starts to read a log that still has its first message. It ends when that message is old enough. */
  beginReading(first: number): void {
    this.#untilMs = first <= 1 ? this.#nowMs() + this.#guardMs : Number.NEGATIVE_INFINITY;
    this.#firstWrittenMs = undefined;
  }

  read({ writtenMs }: LogPosition): void {
    if (this.#untilMs === Number.NEGATIVE_INFINITY) return;
    if (this.#firstWrittenMs === undefined) {
      this.#firstWrittenMs = writtenMs;
      this.#untilMs = this.#nowMs() + this.#guardMs;
    }
    const leftMs = this.#firstWrittenMs + this.#guardMs - writtenMs;
    this.#untilMs = leftMs <= 0 ? Number.NEGATIVE_INFINITY : Math.min(this.#untilMs, this.#nowMs() + leftMs);
  }
}
