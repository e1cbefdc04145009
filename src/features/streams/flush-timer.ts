import type { NodeParts } from "../../node/assemble-node.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";

const FLUSH_MS = 10;
/** A larger item is usually part of a file, whose batches must be full to use a distant link. */
const MAX_URGENT_BYTES = 4_096;

/** Sends the partly filled batches of all streams together, because a frame costs far more than an item. */
export class FlushTimer {
  readonly #parts: NodeParts;
  readonly #timer: Deadline;
  #due = new Set<() => void>();
  #flushedAtMs = Number.NEGATIVE_INFINITY;

  constructor(parts: NodeParts) {
    this.#parts = parts;
    this.#timer = new Deadline(parts.deadlines.prompt, this.#run);
  }

  /** Calls `flush` within `FLUSH_MS`, and for a small item on a quiet node at the end of this turn. */
  add(flush: () => void, itemBytes: number): void {
    const { deadlines, runQueue } = this.#parts;
    if (this.#due.add(flush).size > 1) return;
    if (itemBytes > MAX_URGENT_BYTES || deadlines.nowMs() < this.#flushedAtMs + FLUSH_MS)
      this.#timer.set(FLUSH_MS);
    else runQueue.atEndOfTurn(this.#run);
  }

  readonly #run = (): void => {
    const due = this.#due;
    this.#due = new Set();
    this.#flushedAtMs = this.#parts.deadlines.nowMs();
    for (const flush of due) flush();
  };
}
