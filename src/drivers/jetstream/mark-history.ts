import { digestBytes } from "../../kernel/hash.ts";
import { MARK_HISTORY_SIZE } from "../../lease/codec/limits.ts";
import { LOG_START, type LogMark } from "../../lease/codec/log-mark.ts";

type Comparison =
  | "same"
  /** The other node had not yet read the last `lost` note, or is on the log that was reported lost. Its entries do not count. */
  | "older"
  /** The other node was so far behind that this node no longer has the digest to compare with. */
  | "unknown"
  /** The other node reads a different log. */
  | "different";

/** One reader's current mark, and its recent digests. */
export class MarkHistory {
  mark = LOG_START;
  /** The lowest entry count whose digest is known. */
  #from = 0;
  readonly #digests = new Float64Array(MARK_HISTORY_SIZE);
  /** Scratch buffer for reading a timestamp as bytes. */
  readonly #writtenMs = new Float64Array(1);
  readonly #writtenBytes = new Uint8Array(this.#writtenMs.buffer);

  constructor() {
    this.load(LOG_START);
  }

  load(mark: LogMark): void {
    this.mark = mark;
    this.#from = mark.count;
    this.#digests[mark.count % MARK_HISTORY_SIZE] = mark.digest;
  }

  /** Advances the mark by one applied entry. */
  extend(data: Uint8Array, writtenMs: number): void {
    const { count, digest, epoch } = this.mark;
    this.mark = { epoch, count: count + 1, digest: this.#digestOf(data, writtenMs, digest) };
    this.#digests[this.mark.count % MARK_HISTORY_SIZE] = this.mark.digest;
  }

  /** Starts a new epoch. The digest chain, like the state, restarts from this entry alone. */
  restart(epoch: number, data: Uint8Array, writtenMs: number): void {
    this.load({ epoch, count: 0, digest: this.#digestOf(data, writtenMs, LOG_START.digest) });
  }

  /** @param other the mark of another node, which cannot legitimately be ahead of this reader */
  compare({ count, digest, epoch }: LogMark): Comparison {
    const own = this.mark;
    if (epoch < own.epoch) return "older";
    // The other node has read a `lost` note that this log lacks, or more entries than this log has before this one.
    if (epoch > own.epoch || count > own.count) return "different";
    if (count < this.#from || count <= own.count - MARK_HISTORY_SIZE) return "unknown";
    return this.#digests[count % MARK_HISTORY_SIZE] === digest ? "same" : "different";
  }

  #digestOf(data: Uint8Array, writtenMs: number, before: number): number {
    this.#writtenMs[0] = writtenMs;
    return digestBytes(data, digestBytes(this.#writtenBytes, before));
  }
}
