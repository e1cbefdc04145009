import { evictOldest } from "../collections/evict-oldest.ts";

/** How many kinds of warnings are remembered by default. Warnings that contain numbers or names can be many. */
const MAX_KINDS = 50;

/** Limits how often each kind of warning is logged. */
export class WarningFilter {
  readonly #intervalMs: number;
  readonly #maxLines: number;
  readonly #maxKinds: number;
  /** When the interval of each kind began, and how often the warning has occurred since then. */
  readonly #intervals = new Map<string, { readonly atMs: number; count: number }>();

  /** @param intervalMs each kind passes `maxLines` times in this time. By default, the interval lasts until `clear` */
  constructor(intervalMs = Number.POSITIVE_INFINITY, maxLines = 1, maxKinds = MAX_KINDS) {
    this.#intervalMs = intervalMs;
    this.#maxLines = maxLines;
    this.#maxKinds = maxKinds;
  }

  get isEmpty(): boolean {
    return this.#intervals.size === 0;
  }

  /**
   * Counts a warning, and returns undefined if it must not be logged. The first of a later interval gets `suppressed`: how many
   * were not logged before it.
   */
  admit(kind: string, nowMs = 0): { readonly suppressed?: number } | undefined {
    const last = this.#intervals.get(kind);
    if (last !== undefined && nowMs - last.atMs < this.#intervalMs) {
      last.count += 1;
      return last.count <= this.#maxLines ? {} : undefined;
    }
    this.#intervals.set(kind, { atMs: nowMs, count: 1 });
    evictOldest(this.#intervals, this.#maxKinds);
    return last === undefined ? {} : { suppressed: Math.max(0, last.count - this.#maxLines) };
  }

  allows(kind: string, nowMs = 0): boolean {
    return this.admit(kind, nowMs) !== undefined;
  }

  clear(): void {
    this.#intervals.clear();
  }
}
