/** Replies are sampled at most this often, and 240 samples cover one minute. */
const SAMPLE_MS = 250;
const MAX_SAMPLES = 240;

/**
 * Distinguishes a request that is queued inside the store from one that was lost. As long as the store is answering earlier
 * requests, it counts as queued.
 */
export class StoreProgress {
  /** Number of requests in flight to the store, of all kinds. */
  inFlight = 0;
  #sent = 0;
  /** Sampled replies, in ascending order of both fields. */
  readonly #replies: { readonly order: number; readonly atMs: number }[] = [];

  /** Returns the sequence number for the next request. */
  next(): number {
    this.#sent += 1;
    return this.#sent;
  }

  answered(order: number, atMs: number): void {
    const replies = this.#replies;
    while ((replies.at(-1)?.order ?? 0) > order) replies.pop();
    const last = replies.at(-1);
    if (last !== undefined && atMs - last.atMs < SAMPLE_MS) return;
    if (replies.push({ order, atMs }) > MAX_SAMPLES) replies.shift();
  }

  /** Returns when the store last answered a request that was sent before this one. */
  lastBeforeMs(order: number): number {
    return this.#replies.findLast((reply) => reply.order < order)?.atMs ?? Number.NEGATIVE_INFINITY;
  }
}
