import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { MAX_REMEMBERED_CLASHES } from "../limits.ts";
import type { EntryRef, NameEntry } from "../table/name-entry.ts";
import type { SettledClash } from "../table/name-ops.ts";

/**
 * Verdicts of the clashes that this node's registrations won, kept for nodes that were unreachable at the time:
 *
 * 1. n1 is cut off from n2 and n3; n1 and n2 register the same name. 2. n1 and n2 reconnect, and n1 wins. 3. n3 reconnects to n1
 * and gets a snapshot, which has no history. So the verdict is attached to the snapshot's entry.
 */
export class OwnVerdicts {
  /** The latest verdict for each name. */
  readonly #byName = new Map<string, { readonly id: number; readonly settled: SettledClash }>();

  get isEmpty(): boolean {
    return this.#byName.size === 0;
  }

  /** Records the verdict that this node's entry for the name commits. */
  record(name: string, { id }: Pick<EntryRef, "id">, settled: SettledClash): void {
    this.#byName.delete(name);
    this.#byName.set(name, { id, settled });
    evictOldest(this.#byName, MAX_REMEMBERED_CLASHES);
  }

  /**
   * Forgets the verdict if its registration has ended.
   *
   * @param entry this node's current entry for the name, if any
   */
  dropIfEnded(name: string, entry: Pick<EntryRef, "id"> | undefined): void {
    if (this.#byName.get(name)?.id !== entry?.id) this.#byName.delete(name);
  }

  /** Returns the latest clash that this registration won, if any. */
  of({ name, id }: Pick<NameEntry, "name" | "id">): SettledClash | undefined {
    const existing = this.#byName.get(name);
    return existing?.id === id ? existing.settled : undefined;
  }
}
