import { LATE_ABORT_SHARE } from "./abort-history.ts";
import { type CallDeadline, MissedDeadlines } from "./missed-deadlines.ts";

/** The rate of a queue is measured in windows of at least this length. */
const WINDOW_MS = 100;
/** A shorter window counts only if it has at least this many items. */
const MIN_SAMPLES = 8;
/** A queue shorter than this accepts every call, because it would otherwise run empty between two arrivals. */
const MIN_QUEUE = 4;
/** The weight that the mean time per item keeps after each window. */
const MEAN_DECAY = 0.9;
/** A call that has waited for this part of its timeout has timed out. That may seem early, because two nodes' clocks differ. */
const TIMEOUT_SHARE = 0.99;
/** Late aborts are frequent while there is one for this many calls that start. */
const STARTS_PER_ABORT = 6;

/** A series of frequent late aborts, during which no impatient call has waited longer than the aborted ones did. */
interface AbortSeries {
  readonly sinceMs: number;
  longestWaitMs: number;
  /** The series ends after this many more starts without an abort. */
  startsLeft: number;
}

/**
 * Refuses calls that an overloaded queue would answer too late, so that its time goes to calls that can still be answered.
 *
 * 1. Until a call has timed out in the queue, nothing is refused.
 * 2. From then on, a call is refused at the front of the queue if it has less time left than recent calls took. Some run anyway, as
 *    a trial.
 * 3. If that happens to a call that arrived during the overload, it is no mere burst. New calls that would be late are then refused
 *    on arrival.
 * 4. For a while after each such call, the queue takes precautions: calls need a margin at the front, and may wait for only half
 *    their timeout.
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
  /** The evidence against patient calls. Aborts are no part of it: such calls wait for their whole timeout. */
  readonly #missed = new MissedDeadlines();
  /** The evidence against impatient calls: all of `#missed`, late aborts, and the refusals of impatient calls. */
  readonly #missedByImpatient = new MissedDeadlines();
  #aborts: AbortSeries | undefined;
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
    this.#aborts = undefined;
    if (this.isOverloadedAt(nowMs)) return;
    this.#lastMs = 0;
    this.#previousMs = 0;
    this.#sumMs = 0;
    this.#sumItems = 0;
  }

  /** Records that an item has to wait in a queue that was empty. */
  filled(nowMs: number): void {
    this.#busySinceMs = nowMs;
    if (nowMs - this.#emptiedAtMs <= WINDOW_MS + this.#itemMs()) return;
    this.#missed.clear();
    this.#missedByImpatient.clear();
  }

  /** Decides whether to queue a call behind `calls` other calls and `others` items that never expire. */
  admits(call: CallDeadline, nowMs: number, calls: number, others: number): boolean {
    // Accept a burst into an empty queue: the estimate comes from earlier items, which may have been slower.
    const hasBacklog = calls + others >= MIN_QUEUE && nowMs - this.#busySinceMs >= WINDOW_MS;
    const missed = this.#evidenceFor(call);
    if (hasBacklog && missed.isSustained(call.timeoutMs, nowMs)) {
      const itemMs = this.#sumMs / Math.max(1, this.#sumItems);
      const callsMs = Math.min(calls * itemMs, Math.max(0, this.#lastExpiryMs - nowMs));
      const waitMs = others * itemMs + callsMs;
      const leftMs = call.expiresAtMs - nowMs;
      if (missed.needsPrecautions(call.timeoutMs, nowMs)) {
        if (waitMs > leftMs / 2) return this.#refuse(call, nowMs, false);
      } else if (waitMs + itemMs > leftMs) return this.#refuse(call, nowMs, true);
    }
    this.#lastExpiryMs = Math.max(this.#lastExpiryMs, call.expiresAtMs);
    return true;
  }

  /** Whether a call that has reached the front of the queue has enough time left. `queued` items wait behind it. */
  mayBegin(call: CallDeadline, nowMs: number, parallel: number, queued: number): boolean {
    const { expiresAtMs, timeoutMs } = call;
    const aborts = this.#aborts;
    if (aborts !== undefined) {
      const isMorePatient = call.isImpatient === true && waitedMs(call, nowMs) > aborts.longestWaitMs;
      if (--aborts.startsLeft < 0 || isMorePatient) this.#aborts = undefined;
    }
    const missed = this.#evidenceFor(call);
    if (!missed.covers(timeoutMs, nowMs)) {
      if (!this.#missedByImpatient.covers(timeoutMs, nowMs)) this.#trial = undefined;
      return true;
    }
    const leftMs = expiresAtMs - nowMs;
    const runMs = 1.25 * this.#itemMs() * parallel;
    // The margin covers the reply's trip back, a save, and handlers that are slower than average. A queue that is about to run
    // empty gains nothing from it.
    const marginMs = Math.min(0.15 * timeoutMs, this.waitMs(queued));
    // A call that has barely waited always starts, so that a stale estimate corrects itself.
    const mayBegin =
      leftMs >= Math.min(runMs + marginMs, 0.9 * timeoutMs) ||
      (!missed.needsPrecautions(timeoutMs, nowMs) &&
        (leftMs >= runMs || this.#tries(leftMs, nowMs, parallel)));
    return mayBegin || this.#refuse(call, nowMs, leftMs < runMs);
  }

  #evidenceFor(call: CallDeadline): MissedDeadlines {
    return call.isImpatient === true ? this.#missedByImpatient : this.#missed;
  }

  #refuse(call: CallDeadline, nowMs: number, wouldBeLate: boolean): false {
    this.#missedByImpatient.refused(call, nowMs, wouldBeLate);
    // The refusal of an impatient call may rest on aborts alone.
    if (call.isImpatient !== true) this.#missed.refused(call, nowMs, wouldBeLate);
    return false;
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
   * Records that the caller of a queued call gave up. Callers often set their real deadline with a signal, but the queue cannot see
   * when it will abort. So aborts count as timeouts only against impatient calls, and only if they are late and frequent, and no
   * such call proves to be more patient.
   * Early aborts never count: a queue short enough for them would refuse calls that have most of their time left.
   */
  expired(call: CallDeadline, nowMs: number): void {
    const waitMs = waitedMs(call, call.abandonedAtMs ?? nowMs);
    if (waitMs > TIMEOUT_SHARE * call.timeoutMs) {
      this.#missed.record(call, nowMs);
      this.#missedByImpatient.record(call, nowMs);
    } else if (waitMs > LATE_ABORT_SHARE * call.timeoutMs) this.#abortedLate(call, waitMs, nowMs);
  }

  #abortedLate(call: CallDeadline, waitMs: number, nowMs: number): void {
    this.#aborts ??= { sinceMs: nowMs, longestWaitMs: 0, startsLeft: 0 };
    const aborts = this.#aborts;
    aborts.longestWaitMs = Math.max(aborts.longestWaitMs, waitMs);
    aborts.startsLeft += STARTS_PER_ABORT;
    // Every call that was queued when the series began has now had the chance to wait longer.
    if (waitedMs(call, aborts.sinceMs) < 0) this.#missedByImpatient.record(call, nowMs, aborts.sinceMs);
  }

  /** True if the queue is overloaded for any calls. */
  isOverloadedAt(nowMs: number): boolean {
    return this.#missedByImpatient.covers(0, nowMs);
  }

  /** The estimated wait behind this many items. */
  waitMs(items: number): number {
    return items * this.#itemMs();
  }

  #itemMs(): number {
    return Math.min(this.#lastMs, this.#previousMs);
  }
}

function waitedMs({ expiresAtMs, timeoutMs }: CallDeadline, atMs: number): number {
  return atMs - (expiresAtMs - timeoutMs);
}
