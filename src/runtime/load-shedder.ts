import { type CallDeadline, MissedDeadlines } from "./missed-deadlines.ts";

/** The rate of a queue is measured in windows of at least this length. */
const WINDOW_MS = 100;
/** A shorter window counts only if it has at least this many items. */
const MIN_SAMPLES = 8;
/** A queue shorter than this accepts every call, because it would otherwise run empty between two arrivals. */
const MIN_QUEUE = 4;
/** The weight that the mean time per item keeps after each window. */
const MEAN_DECAY = 0.9;
/** The part of its timeout that a caller has left when it gives up. A timeout leaves a little, because two nodes' clocks differ. */
const LEFT_SHARE = { timeout: 0.01, lateAbort: 0.5 } as const;
/** Late aborts show an overload above this share of recent calls. Each call has this weight in the share. */
const LATE_ABORTS = { share: 0.15, weight: 1 / 32 } as const;

/**
 * Refuses calls that an overloaded queue would answer too late, so that its time goes to calls that can still be answered.
 *
 * 1. Until a call has timed out in the queue, nothing is refused.
 * 2. From then on, a call is refused at the front of the queue if it has less time left than recent calls took. Some run anyway, as
 *    a trial.
 * 3. If that happens to a call that arrived during the overload, it is no mere burst. Calls then need a margin too, and new ones are
 *    refused on arrival if they would wait for half their timeout.
 *
 * `MissedDeadlines` says for which calls this holds, and for how long. The overload also ends when the queue has been idle.
 */
export class LoadShedder {
  /** The time per item in the last two windows. The smaller value is used, so that one slow item has no effect. */
  #lastMs = 0;
  #previousMs = 0;
  /** Decaying sums over many windows. Their quotient includes the rare slow items, which decide how long a full queue takes. */
  #sumMs = 0;
  #sumItems = 0;
  /** Undefined if the queue has run empty. The next item then starts a new window. */
  #windowStartMs: number | undefined;
  #windowItems = 0;
  /** When the queue last became non-empty, and when it last ran empty. */
  #busySinceMs = 0;
  #emptiedAtMs = 0;
  readonly #missed = new MissedDeadlines();
  /** The share of recent calls whose callers gave up late. */
  #lateShare = 0;
  /** The last call that ran against the estimate. */
  #trial: { readonly atMs: number; readonly leftMs: number; tookMs: number | undefined } | undefined;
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
    this.#sumMs = this.#sumMs * MEAN_DECAY + elapsedMs;
    this.#sumItems = this.#sumItems * MEAN_DECAY + this.#windowItems;
    this.#windowStartMs = nowMs;
    this.#windowItems = 0;
  }

  /** Records that the queue is empty. The estimate is kept only in the overloaded state. */
  emptied(nowMs: number): void {
    // The last window counts although it is short, if it shows that the items have become faster.
    if (this.#windowStartMs !== undefined && this.#windowItems >= MIN_SAMPLES)
      this.#lastMs = Math.min(this.#lastMs, (nowMs - this.#windowStartMs) / this.#windowItems);
    this.#windowStartMs = undefined;
    this.#emptiedAtMs = nowMs;
    if (this.isOverloadedAt(nowMs)) return;
    this.#lastMs = 0;
    this.#previousMs = 0;
    this.#sumMs = 0;
    this.#sumItems = 0;
  }

  /** Records that an item has to wait in a queue that was empty. */
  filled(nowMs: number): void {
    this.#busySinceMs = nowMs;
    if (nowMs - this.#emptiedAtMs > WINDOW_MS + this.#itemMs) this.#missed.clear();
  }

  /** Decides whether to queue a call behind `calls` other calls and `others` items that never expire. */
  admits(call: CallDeadline, nowMs: number, calls: number, others: number): boolean {
    // Accept a burst into an empty queue: the estimate comes from earlier items, which may have been slower.
    const hasBacklog = calls + others >= MIN_QUEUE && nowMs - this.#busySinceMs >= WINDOW_MS;
    if (hasBacklog && this.#missed.isSustained(call.timeoutMs, nowMs)) {
      const itemMs = this.#sumMs / Math.max(1, this.#sumItems);
      const callsMs = Math.min(calls * itemMs, Math.max(0, this.#lastExpiryMs - nowMs));
      if (others * itemMs + callsMs > (call.expiresAtMs - nowMs) / 2) {
        this.#missed.record(call, nowMs);
        return false;
      }
    }
    this.#lastExpiryMs = Math.max(this.#lastExpiryMs, call.expiresAtMs);
    return true;
  }

  /** Whether a call that has reached the front of the queue has enough time left. `queued` items wait behind it. */
  mayBegin(call: CallDeadline, nowMs: number, parallel: number, queued: number): boolean {
    const { expiresAtMs, timeoutMs } = call;
    this.#lateShare *= 1 - LATE_ABORTS.weight;
    if (!this.#missed.covers(timeoutMs, nowMs)) {
      this.#trial = undefined;
      return true;
    }
    const leftMs = expiresAtMs - nowMs;
    const runMs = 1.25 * this.#itemMs * parallel;
    // The margin covers the reply's trip back, a save, and handlers that are slower than average. A queue that is about to run
    // empty gains nothing from it.
    const marginMs = Math.min(0.15 * timeoutMs, this.waitMs(queued));
    // A call that has barely waited always starts, so that a stale estimate corrects itself.
    const mayBegin =
      leftMs >= Math.min(runMs + marginMs, 0.9 * timeoutMs) ||
      (!this.#missed.isSustained(timeoutMs, nowMs) &&
        (leftMs >= runMs || this.#tries(leftMs, nowMs, parallel)));
    if (!mayBegin) this.#missed.record(call, nowMs);
    return mayBegin;
  }

  /**
   * Lets a call run against the estimate if the last such call was quick, or had less than half as much time left. So a few late
   * calls are the price for finding out whether fast calls have followed the slow ones.
   */
  #tries(leftMs: number, nowMs: number, parallel: number): boolean {
    const trial = this.#trial;
    if (trial !== undefined) {
      trial.tookMs ??= (nowMs - trial.atMs) * parallel;
      if (leftMs < 1.25 * trial.tookMs && leftMs < 2 * trial.leftMs) return false;
    }
    this.#trial = { atMs: nowMs, leftMs, tookMs: undefined };
    return true;
  }

  /**
   * Records that the caller of a queued call gave up. Callers often set their real deadline with a signal, so aborts count as timeouts
   * too, but only if they come late and often. Otherwise it is more likely that a caller has lost interest.
   */
  expired(call: CallDeadline, nowMs: number): void {
    const leftShare = (call.expiresAtMs - (call.abandonedAtMs ?? nowMs)) / call.timeoutMs;
    if (leftShare >= LEFT_SHARE.lateAbort) return;
    this.#lateShare += (1 - this.#lateShare) * LATE_ABORTS.weight;
    if (leftShare < LEFT_SHARE.timeout || this.#lateShare > LATE_ABORTS.share)
      this.#missed.record(call, nowMs);
  }

  /** True if the queue is overloaded for any calls. */
  isOverloadedAt(nowMs: number): boolean {
    return this.#missed.covers(0, nowMs);
  }

  /** The estimated wait behind this many items. */
  waitMs(items: number): number {
    return items * this.#itemMs;
  }

  get #itemMs(): number {
    return Math.min(this.#lastMs, this.#previousMs);
  }
}
