/** The time limit of a call. */
export interface CallDeadline {
  /** When the caller times out, on the monotonic clock. */
  readonly expiresAtMs: number;
  readonly timeoutMs: number;
}

/** The rate of a queue is measured in windows of at least this length. */
const WINDOW_MS = 100;
/** Until a call has timed out, an estimate is used only if it is based on at least this many items. */
const MIN_SAMPLES = 8;
/** A queue shorter than this accepts every call, because it would otherwise run empty between two arrivals. */
const MIN_QUEUE = 4;

/**
 * Refuses calls that a queue would answer too late, so that its time goes to calls that can still be answered. An estimate alone
 * never refuses a call, because slow items may be followed by fast ones. There are three states:
 *
 * 1. Normal: every call is accepted.
 * 2. Behind: a call has waited for half its timeout. New calls are refused if they would wait for their whole timeout.
 * 3. Overloaded: a call could not start in time. New calls are refused if they would wait for half their timeout.
 *
 * Each state ends one timeout after its condition last occurred.
 */
export class LoadShedder {
  /** The time per item in the last two windows. The smaller value is used, so that one slow item has no effect. */
  #lastMs = 0;
  #previousMs = 0;
  #samples = 0;
  /** Undefined if the queue has run empty. The next item then starts a new window. */
  #windowStartMs: number | undefined;
  #windowItems = 0;
  /** When the queue last became non-empty. */
  #busySinceMs: number | undefined;
  #behindUntilMs = Number.NEGATIVE_INFINITY;
  #overloadedUntilMs = Number.NEGATIVE_INFINITY;
  /** The longest timeout that was missed. The queue does not count as overloaded for calls with a much longer timeout. */
  #missedTimeoutMs = 0;
  /** The latest expiry of any queued call. No queued call starts after this time. */
  #lastExpiryMs = 0;

  /** Records that `items` have started since the previous call, while others waited. `parallel` items run at once. */
  started(nowMs: number, items: number, parallel: number): void {
    if (this.#windowStartMs === undefined) {
      this.#windowStartMs = nowMs;
      this.#windowItems = 0;
      return;
    }
    this.#windowItems += items;
    const elapsedMs = nowMs - this.#windowStartMs;
    if (elapsedMs < WINDOW_MS || this.#windowItems < parallel) return;
    this.#previousMs = this.#lastMs;
    this.#lastMs = elapsedMs / this.#windowItems;
    this.#samples += this.#windowItems;
    this.#windowStartMs = nowMs;
    this.#windowItems = 0;
  }

  /** Records that the queue is empty. The estimate is kept only in the overloaded state. */
  emptied(nowMs: number): void {
    // The last window counts although it is short, if it shows that the items have become faster.
    if (this.#windowStartMs !== undefined && this.#windowItems >= MIN_SAMPLES)
      this.#lastMs = Math.min(this.#lastMs, (nowMs - this.#windowStartMs) / this.#windowItems);
    this.#windowStartMs = undefined;
    this.#busySinceMs = undefined;
    if (nowMs < this.#overloadedUntilMs) return;
    this.#lastMs = 0;
    this.#previousMs = 0;
    this.#samples = 0;
    this.#behindUntilMs = Number.NEGATIVE_INFINITY;
  }

  /** Decides whether to queue a call behind `calls` other calls and `others` items that never expire. */
  admits(call: CallDeadline, nowMs: number, calls: number, others: number): boolean {
    const isOverloaded = this.#isOverloaded(call, nowMs);
    const isBehind = nowMs < this.#behindUntilMs && this.#samples >= MIN_SAMPLES;
    this.#busySinceMs ??= nowMs;
    // Accept a burst into an empty queue: the estimate comes from earlier items, which may have been slower.
    const hasBacklog = calls + others >= MIN_QUEUE && nowMs - this.#busySinceMs >= WINDOW_MS;
    if ((isOverloaded || isBehind) && hasBacklog) {
      const itemMs = this.#itemMs;
      const waitMs = others * itemMs + Math.min(calls * itemMs, Math.max(0, this.#lastExpiryMs - nowMs));
      const leftMs = call.expiresAtMs - nowMs;
      // 0.95 rather than 1, so that a queue as long as the timeout refuses calls, although its last call expires slightly
      // earlier.
      if (waitMs > leftMs * (isOverloaded ? 0.5 : 0.95)) {
        this.#markOverloaded(call, nowMs);
        return false;
      }
    }
    this.#lastExpiryMs = Math.max(this.#lastExpiryMs, call.expiresAtMs);
    return true;
  }

  /** Whether a call that has reached the front of the queue has enough time left. */
  mayBegin(call: CallDeadline, nowMs: number, parallel: number): boolean {
    const { expiresAtMs, timeoutMs } = call;
    const leftMs = expiresAtMs - nowMs;
    if (leftMs < timeoutMs / 2) this.#behindUntilMs = Math.max(this.#behindUntilMs, nowMs + timeoutMs);
    const isOverloaded = this.#isOverloaded(call, nowMs);
    if (!isOverloaded && this.#samples < MIN_SAMPLES) return true;
    // The margin covers the reply's trip back, a save, and handlers that are slower than average.
    const marginMs = timeoutMs * (isOverloaded ? 0.15 : 0.06);
    const neededMs = 1.25 * this.#itemMs * parallel + marginMs;
    // A call that has barely waited always starts, so that a stale estimate corrects itself.
    // Until a call has been late, the estimate refuses only calls that are about to time out.
    if (leftMs >= Math.min(neededMs, timeoutMs * (isOverloaded ? 0.9 : 0.1))) return true;
    this.#markOverloaded(call, nowMs);
    return false;
  }

  /** Records that the caller of a queued call gave up. This indicates overload only if it happened at the call's timeout. */
  expired(call: CallDeadline, nowMs: number): void {
    if (call.expiresAtMs - nowMs < call.timeoutMs / 10) this.#markOverloaded(call, nowMs);
  }

  isOverloadedAt(nowMs: number): boolean {
    return nowMs < this.#overloadedUntilMs;
  }

  #markOverloaded({ timeoutMs }: CallDeadline, nowMs: number): void {
    if (nowMs >= this.#overloadedUntilMs) this.#missedTimeoutMs = 0;
    this.#missedTimeoutMs = Math.max(this.#missedTimeoutMs, timeoutMs);
    this.#overloadedUntilMs = Math.max(this.#overloadedUntilMs, nowMs + timeoutMs);
  }

  get #itemMs(): number {
    return Math.min(this.#lastMs, this.#previousMs);
  }

  #isOverloaded({ timeoutMs }: CallDeadline, nowMs: number): boolean {
    return nowMs < this.#overloadedUntilMs && timeoutMs <= 1.5 * this.#missedTimeoutMs;
  }
}
