/** An identical warning is suppressed for this long. */
const SILENCE_MS = 60_000;
/** Maximum number of distinct warnings in that time. Errors that recur ten times a second for each peer must not flood the log. */
const DIFFERENT = 50;

/** Keeps repeated server errors from flooding the log. */
export class WarningFilter {
  readonly #toldMs = new Map<string, number>();

  /** True if the warning should be reported now. */
  lets(message: string, nowMs: number): boolean {
    // The map is ordered by report time, oldest first.
    for (const [told, atMs] of this.#toldMs) {
      if (nowMs - atMs < SILENCE_MS) break;
      this.#toldMs.delete(told);
    }
    if (this.#toldMs.has(message) || this.#toldMs.size >= DIFFERENT) return false;
    this.#toldMs.set(message, nowMs);
    return true;
  }
}
