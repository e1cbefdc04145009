/** Replies are noted at most this often, and so many of them: a minute. */
const STEP_MS = 250;
const MOST_NOTED = 240;

/**
 * Tells a request that waits its turn inside the store from one that was lost: as long as requests that were sent before it are
 * being answered, its turn has not come.
 */
export class StoreProgress {
  /** The requests that the store has, of all kinds. */
  inFlight = 0;
  #sent = 0;
  /** Both fields ascend. */
  readonly #replies: { readonly order: number; readonly atMs: number }[] = [];

  /** The order of a request that is sent now. */
  next(): number {
    this.#sent += 1;
    return this.#sent;
  }

  answered(order: number, atMs: number): void {
    const replies = this.#replies;
    while ((replies.at(-1)?.order ?? 0) > order) replies.pop();
    const last = replies.at(-1);
    if (last !== undefined && atMs - last.atMs < STEP_MS) return;
    if (replies.push({ order, atMs }) > MOST_NOTED) replies.shift();
  }

  /** When the store last answered a request that was sent before this one. */
  lastBeforeMs(order: number): number {
    return this.#replies.findLast((reply) => reply.order < order)?.atMs ?? Number.NEGATIVE_INFINITY;
  }
}
