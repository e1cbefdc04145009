import { evictOldest } from "../../../../kernel/collections/evict-oldest.ts";
import { hashText } from "../../../../kernel/hash.ts";
import { textOfKey } from "../../shards.ts";
import type { Key } from "../../store.ts";
import type { Turn } from "../../turn.ts";
import { type RememberedCall, STARTED_MARKER } from "./answers.ts";

const MAX_DELETED_CALLS = 65_536;

/**
 * The ids of calls that a host's objects forgot when their states were deleted or replaced. Without them, a retry would run on the
 * next state: 1. `checkout` deletes a cart, and its reply is lost. 2. The user fills a new cart. 3. The retry deletes that too.
 */
export class DeletedCalls {
  /** A collision only makes a retry fail with the outcome `unknown`. */
  readonly #hashes = new Set<number>();

  add(key: Key, ids: readonly (string | undefined)[]): void {
    for (const id of ids) if (id !== undefined) this.#hashes.add(hashOf(key, id));
    evictOldest(this.#hashes, MAX_DELETED_CALLS);
  }

  /** A retry of such a call counts as started. A new call may use the same id. */
  answerTo(key: Key, { firstSentMs, id }: Turn): RememberedCall | undefined {
    if (id === undefined || firstSentMs === undefined) return undefined;
    return this.#hashes.has(hashOf(key, id)) ? [id, STARTED_MARKER] : undefined;
  }
}

function hashOf(key: Key, id: string): number {
  return hashText(`${textOfKey(key)} ${id}`);
}
