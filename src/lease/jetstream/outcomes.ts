import { forgetOldest } from "../../kernel/forget-oldest.ts";
import { OUTCOMES_KNOWN } from "./limits.ts";

type Outcome = "read" | "refused";

/**
 * Detects a recent request that was both read back and rejected: 1. a server whose account is full stores an entry; 2. this node
 * reads it; 3. the server removes it and reports a rejection. This node's state then differs from that of all other nodes.
 */
export class Outcomes {
  readonly #known = new Map<number, Outcome>();

  /** @returns true if this outcome contradicts an earlier one for the same request */
  note(id: number, outcome: Outcome): boolean {
    const before = this.#known.get(id);
    this.#known.set(id, outcome);
    forgetOldest(this.#known, OUTCOMES_KNOWN);
    return before !== undefined && before !== outcome;
  }
}
