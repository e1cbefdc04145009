/** The time limit of a call. */
export interface CallDeadline {
  /** When the caller times out, on the monotonic clock. */
  readonly expiresAtMs: number;
  readonly timeoutMs: number;
  /** True if the caller is likely to abort the call, as its `AbortHistory` says. */
  readonly isImpatient?: boolean | undefined;
  /** When the caller gave up, if it has. */
  readonly abandonedAtMs?: number | undefined;
}

/** Timeouts within this factor count as equal, because a forwarded call carries only the time that it has left. */
const SAME_TIMEOUT = 1.05;
/** Precautions last for this many timeouts after a late call. More would prolong needless refusals, and fewer would cost throughput. */
const PRECAUTION_TIMEOUTS = 3;

interface Overload {
  readonly timeoutMs: number;
  readonly sinceMs: number;
  untilMs: number;
  /** When a call that had arrived during the overload was last too late. Undefined while it may be a mere burst. */
  sustainedAtMs: number | undefined;
}

/**
 * The evidence that a queue is overloaded. No queue may refuse a call for lack of time without it, because any estimate can be
 * wrong: slow items may be followed by fast ones.
 *
 * A queue is overloaded for a call if another call with at least the same timeout has timed out in it. So an impatient caller
 * does not affect patient ones. The overload lasts for one timeout after the last call that was late or refused.
 */
export class MissedDeadlines {
  /** Longest timeout first. Each entry ends later than the one before, and its timeout is shorter by at least `SAME_TIMEOUT`. */
  #overloads: Overload[] = [];

  /**
   * Records a call that has timed out in the queue, or that would have and was refused because `covers` was true for it.
   * @param sinceMs when the overload began, if this call is the first to be recorded
   */
  record({ expiresAtMs, timeoutMs }: CallDeadline, nowMs: number, sinceMs = nowMs): void {
    const untilMs = nowMs + timeoutMs;
    const overloads = this.#current(nowMs);
    const index = overloads.findIndex((overload) => overload.timeoutMs <= timeoutMs * SAME_TIMEOUT);
    const found = overloads[index];
    if (found !== undefined && timeoutMs <= found.timeoutMs * SAME_TIMEOUT) {
      found.untilMs = Math.max(found.untilMs, untilMs);
      if (expiresAtMs - timeoutMs > found.sinceMs) found.sustainedAtMs = nowMs;
      overloads.length = index + 1;
      return;
    }
    if (found !== undefined) overloads.length = index;
    const longer = overloads.at(-1);
    if (longer !== undefined && longer.untilMs >= untilMs) return;
    overloads.push({ timeoutMs, sinceMs, untilMs, sustainedAtMs: undefined });
  }

  /** Records a refused call. One that was refused as a precaution might have been in time, so it does not renew `needsPrecautions`. */
  refused(call: CallDeadline, nowMs: number, wouldBeLate: boolean): void {
    if (wouldBeLate) this.record(call, nowMs);
    else this.record({ expiresAtMs: Number.NEGATIVE_INFINITY, timeoutMs: call.timeoutMs }, nowMs);
  }

  /** True if the queue is overloaded for calls with this timeout. */
  covers(timeoutMs: number, nowMs: number): boolean {
    const longest = this.#current(nowMs)[0];
    return longest !== undefined && timeoutMs <= longest.timeoutMs * SAME_TIMEOUT;
  }

  /** Like `covers`, but only if the overload is more than the end of a burst: a call that arrived during it was too late as well. */
  isSustained(timeoutMs: number, nowMs: number): boolean {
    return this.#wasSustainedAfter(Number.NEGATIVE_INFINITY, timeoutMs, nowMs);
  }

  /**
   * Like `isSustained`, but only if such a call was late recently. Refusals cannot show that an overload goes on: a few callers that
   * retry at once cause as many as a flood does. Only letting the queue grow again tells them apart.
   */
  needsPrecautions(timeoutMs: number, nowMs: number): boolean {
    return this.#wasSustainedAfter(nowMs - PRECAUTION_TIMEOUTS * timeoutMs, timeoutMs, nowMs);
  }

  clear(): void {
    this.#overloads.length = 0;
  }

  #wasSustainedAfter(afterMs: number, timeoutMs: number, nowMs: number): boolean {
    for (const overload of this.#current(nowMs))
      if ((overload.sustainedAtMs ?? afterMs) > afterMs && timeoutMs <= overload.timeoutMs * SAME_TIMEOUT)
        return true;
    return false;
  }

  #current(nowMs: number): Overload[] {
    const overloads = this.#overloads;
    while (overloads.length > 0 && (overloads[0] as Overload).untilMs <= nowMs) overloads.shift();
    return overloads;
  }
}
