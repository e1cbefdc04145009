import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { MAX_TRACKED_OUTCOMES } from "./limits.ts";

type Outcome = "read" | "refused";

/**
 * Detects a recent request that was both read back and rejected: 1. a server whose account is full stores an entry; 2. this node
 * reads it; 3. the server removes it and reports a rejection. This node's state then differs from that of all other nodes.
 */
export class RequestOutcomes {
  readonly #known = new Map<number, Outcome>();

  /** @returns true if this outcome contradicts an earlier one for the same request */
  record(id: number, outcome: Outcome): boolean {
    const before = this.#known.get(id);
    this.#known.set(id, outcome);
    evictOldest(this.#known, MAX_TRACKED_OUTCOMES);
    return before !== undefined && before !== outcome;
  }
}
