/** An abort is late if the call has waited for this part of its timeout. */
export const LATE_ABORT_SHARE = 0.5;
/** A late abort is remembered for this many timeouts. Shedding prevents further aborts, and loses two timeouts when it must restart. */
const MEMORY_TIMEOUTS = 32;

/** How this node's calls have used one signal. */
interface SignalUse {
  readonly sinceMs: number;
  calls: number;
}

/**
 * Tells which of a node's calls are impatient, which means likely to be aborted. Only those can be refused because of aborts.
 *
 * A signal does not reveal when it will abort. So a call is impatient if this node has recently aborted a call late, and the new
 * call's signal has neither lived longer nor served more calls than that one's. A shutdown signal soon has.
 */
export class AbortHistory {
  readonly #uses = new WeakMap<AbortSignal, SignalUse>();
  #last: { readonly calls: number; readonly livedMs: number; readonly untilMs: number } | undefined;

  /** Counts a call with this signal, and returns true if it is impatient. */
  began(signal: AbortSignal, nowMs: number): boolean {
    const use = this.#uses.get(signal) ?? { sinceMs: nowMs, calls: 0 };
    if (use.calls === 0) this.#uses.set(signal, use);
    use.calls += 1;
    const last = this.#last;
    if (last === undefined || nowMs >= last.untilMs) return false;
    return use.calls <= last.calls && nowMs - use.sinceMs < last.livedMs;
  }

  aborted(
    signal: AbortSignal,
    call: { readonly dueAtMs: number; readonly timeoutMs: number },
    nowMs: number,
  ): void {
    const { dueAtMs, timeoutMs } = call;
    const use = this.#uses.get(signal);
    if (use === undefined || nowMs - (dueAtMs - timeoutMs) <= LATE_ABORT_SHARE * timeoutMs) return;
    this.#last = {
      calls: use.calls,
      livedMs: nowMs - use.sinceMs,
      untilMs: nowMs + MEMORY_TIMEOUTS * timeoutMs,
    };
  }
}
