import { fraction, type Random } from "../../kernel/random.ts";
import type { LogNote } from "../../lease/codec/entry.ts";
import { EPOCH_STEP, maxNextEpoch } from "./limits.ts";
import type { LogReader } from "./log-reader.ts";

/** Tracks lost or forked logs that this node must report to the others. Outlives readers and replicas. */
export class LogLossTracker {
  readonly #random: Random;
  readonly #repeatMs: number;
  /** Logs of this epoch or an earlier one are not trusted. */
  #lostEpoch = -1;
  #highestToken = 0;
  #highestEpoch = 0;
  #reportedMs = Number.NEGATIVE_INFINITY;

  /** @param repeatMs minimum interval between `lost` notes, so that a log that keeps diverging causes no message storm */
  constructor(random: Random, repeatMs: number) {
    this.#random = random;
    this.#repeatMs = repeatMs;
  }

  /** Records that the reader's log no longer exists. Nothing is trusted until the current log has a `lost` note. */
  markLost(reader: LogReader): void {
    this.rememberHighest(reader);
    this.#lostEpoch = Math.max(this.#lostEpoch, reader.mark.epoch);
  }

  /** Remembers the reader's highest token and epoch. Call this before discarding a reader. */
  rememberHighest({ highestEpoch, highestToken }: LogReader): void {
    this.#highestToken = Math.max(this.#highestToken, highestToken);
    this.#highestEpoch = Math.max(this.#highestEpoch, highestEpoch);
  }

  /** True if the reader's state matches all other nodes' as far as is known, and new tokens will exceed all known ones. */
  trusts(reader: LogReader, maxToken: number): boolean {
    const isLost = reader.isForked || reader.mark.epoch <= this.#lostEpoch;
    return !isLost && maxToken >= Math.max(this.#highestToken, reader.highestToken);
  }

  /**
   * Builds the `lost` note for an untrusted reader. Readers skip implausibly large jumps, so a node that is far ahead reports its
   * values in several steps.
   * @returns undefined if a recent note may still be in flight, or if there is no higher epoch
   */
  lostNote(reader: LogReader, nowMs: number): LogNote | undefined {
    if (nowMs < this.#reportedMs + this.#repeatMs) return undefined;
    this.#reportedMs = nowMs;
    this.rememberHighest(reader);
    const own = reader.mark.epoch;
    const last = Math.floor(maxNextEpoch(own) / EPOCH_STEP) - 1;
    const next = Math.min(last, Math.floor(this.#highestEpoch / EPOCH_STEP) + 1);
    const epoch = next * EPOCH_STEP + Math.floor(fraction(this.#random) * EPOCH_STEP);
    if (epoch <= own) return undefined;
    return { kind: "lost", epoch, maxToken: Math.min(this.#highestToken, reader.maxReportableToken) };
  }
}
