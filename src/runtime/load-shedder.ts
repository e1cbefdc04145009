/** The time limit of a call. */
export interface CallDeadline {
  /** When its caller times out, on the monotonic clock. */
  readonly expiresAtMs: number;
  readonly timeoutMs: number;
}

/** The rate of a queue is measured in windows of at least this length. */
const WINDOW_MS = 100;
/** Until a call has timed out, an estimate counts only if it rests on this many items. */
const MIN_SAMPLES = 8;
/** A shorter queue accepts every call: it would otherwise run empty between two arrivals. */
const MIN_QUEUE = 4;

/**
 * Refuses calls that a queue would answer too late, so that its time goes to calls that can still be answered. An estimate alone
 * never refuses a call, because slow items may be followed by fast ones. There are three states:
 *
 * 1. Normal: every call is accepted.
 * 2. Behind: a call has waited for half its timeout. New calls are refused if they would wait for all of theirs.
 * 3. Overloaded: a call could not begin in time. New calls are refused if they would wait for half of theirs.
 *
 * Each state ends one timeout after the last sign of it.
 */
export class LoadShedder {
  /** The time per item in the last two windows. The smaller one is used, so that one slow item changes nothing. */
  #lastMs = 0;
  #previousMs = 0;
  #samples = 0;
  /** Undefined: the queue has run empty, and the next item begins a window. */
  #windowStartMs: number | undefined;
  #windowItems = 0;
  /** Since when the queue has not been empty. */
  #busySinceMs: number | undefined;
  #behindUntilMs = Number.NEGATIVE_INFINITY;
  #overloadedUntilMs = Number.NEGATIVE_INFINITY;
  /** The longest timeout that was missed. Calls that can wait much longer are not overloaded by the same queue. */
  #missedTimeoutMs = 0;
  /** No queued call begins after this. */
  #lastExpiryMs = 0;

  /** Records that `items` have begun since the last time, while others waited. `parallel` items run at once. */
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

  /** Nothing waits. The estimate survives only while the queue is overloaded. */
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

  /** Whether to queue a call behind so many calls, and so many items that never expire. */
  admits(call: CallDeadline, nowMs: number, calls: number, others: number): boolean {
    const isOverloaded = this.#isOverloaded(call, nowMs);
    const isBehind = nowMs < this.#behindUntilMs && this.#samples >= MIN_SAMPLES;
    this.#busySinceMs ??= nowMs;
    // A burst into an empty queue is accepted: the estimate is of earlier items, which may have been slower.
    const isStanding = calls + others >= MIN_QUEUE && nowMs - this.#busySinceMs >= WINDOW_MS;
    if ((isOverloaded || isBehind) && isStanding) {
      const itemMs = this.#itemMs;
      const waitMs = others * itemMs + Math.min(calls * itemMs, Math.max(0, this.#lastExpiryMs - nowMs));
      const leftMs = call.expiresAtMs - nowMs;
      // A queue that is as long as the timeout refuses, although its last call expires a little earlier.
      if (waitMs > leftMs * (isOverloaded ? 0.5 : 0.95)) {
        this.#missed(call, nowMs);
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
    // The margin is for the way back, a save, and handlers that are slower than the average.
    const marginMs = timeoutMs * (isOverloaded ? 0.15 : 0.06);
    const neededMs = 1.25 * this.#itemMs * parallel + marginMs;
    // A call that has hardly waited always begins, so that an outdated estimate corrects itself.
    // And before any call was late, the estimate refuses only calls whose time is nearly over.
    if (leftMs >= Math.min(neededMs, timeoutMs * (isOverloaded ? 0.9 : 0.1))) return true;
    this.#missed(call, nowMs);
    return false;
  }

  /** The caller of a queued call has given up. That is a sign of overload only if it did so at its timeout. */
  expired(call: CallDeadline, nowMs: number): void {
    if (call.expiresAtMs - nowMs < call.timeoutMs / 10) this.#missed(call, nowMs);
  }

  isOverloadedAt(nowMs: number): boolean {
    return nowMs < this.#overloadedUntilMs;
  }

  #missed({ timeoutMs }: CallDeadline, nowMs: number): void {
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
