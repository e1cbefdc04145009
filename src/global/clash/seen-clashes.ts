import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { nodeOfPid } from "../../kernel/ids.ts";
import { MAX_REMEMBERED_CLASHES } from "../limits.ts";
import type { SettledClash } from "../table/name-ops.ts";

/** Deduplicates clash events. Several peers may report the same clash, but watchers must see it only once. */
export class SeenClashes {
  readonly #seen = new Map<string, true>();

  /** Records the clash, and returns true if it was not known before. */
  addIfNew(settled: SettledClash): boolean {
    const key = keyOf(settled);
    if (this.#seen.has(key)) return false;
    this.#seen.set(key, true);
    evictOldest(this.#seen, MAX_REMEMBERED_CLASHES);
    return true;
  }
}

/**
 * Returns a unique key for a clash. The verdict rewrites the winner's entry or ends the oldest, so that revision is in no other
 * clash.
 */
function keyOf({ contenders, winner }: SettledClash): string {
  const written = contenders.find(({ pid }) => pid === winner) ?? contenders[0];
  return written === undefined ? "" : `${nodeOfPid(written.pid)}:${written.revision}`;
}
