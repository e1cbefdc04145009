import { evictOldest } from "../collections/evict-oldest.ts";

/** How many different warnings are remembered. Warnings that contain numbers or names can be many. */
const MAX_WARNINGS = 50;

/** Keeps repeated warnings from filling the log. */
export class WarningFilter {
  readonly #silenceMs: number;
  /** When each warning was logged, oldest first. */
  readonly #loggedAtMs = new Map<string, number>();

  /**
   * @param silenceMs how long a warning is not repeated. At most 50 different ones pass in that time. Without it, a warning is not
   *   repeated until `clear`, or until 50 others have passed
   */
  constructor(silenceMs = Number.POSITIVE_INFINITY) {
    this.#silenceMs = silenceMs;
  }

  /** Returns whether to log the warning now. */
  allows(message: string, nowMs = 0): boolean {
    const logged = this.#loggedAtMs;
    for (const [earlier, atMs] of logged) {
      if (nowMs - atMs < this.#silenceMs) break;
      logged.delete(earlier);
    }
    if (logged.has(message)) return false;
    if (logged.size >= MAX_WARNINGS && Number.isFinite(this.#silenceMs)) return false;
    logged.set(message, nowMs);
    evictOldest(logged, MAX_WARNINGS);
    return true;
  }

  clear(): void {
    this.#loggedAtMs.clear();
  }
}
