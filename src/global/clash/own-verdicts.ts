import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { MAX_REMEMBERED_CLASHES } from "../limits.ts";
import type { NameEntry } from "../table/name-entry.ts";
import type { SettledClash } from "../table/name-ops.ts";

/**
 * Verdicts of the clashes that this node's registrations won, kept for nodes that were unreachable at the time:
 *
 * 1. n1 is cut off from n2 and n3; n1 and n2 register the same name. 2. n1 and n2 reconnect, and n1 wins. 3. n3 reconnects to n1
 * and gets a snapshot, which has no history. So the verdict is attached to the snapshot's entry.
 */
export class OwnVerdicts {
  /** The latest verdict for each name. It belongs to the process, whose registration gets a new id with each `reregister`. */
  readonly #byName = new Map<string, { readonly serial: number; readonly settled: SettledClash }>();

  get isEmpty(): boolean {
    return this.#byName.size === 0;
  }

  /** Records the verdict that this node's entry for the name commits. */
  record(name: string, { serial }: Pick<NameEntry, "serial">, settled: SettledClash): void {
    this.#byName.delete(name);
    this.#byName.set(name, { serial, settled });
    evictOldest(this.#byName, MAX_REMEMBERED_CLASHES);
  }

  /**
   * Forgets the verdict if its winner no longer holds the name.
   *
   * @param entry this node's current entry for the name, if any
   */
  dropIfEnded(name: string, entry: Pick<NameEntry, "serial"> | undefined): void {
    if (this.#byName.get(name)?.serial !== entry?.serial) this.#byName.delete(name);
  }

  /** Returns the latest clash that this entry's process won, if any. */
  of({ name, serial }: Pick<NameEntry, "name" | "serial">): SettledClash | undefined {
    const existing = this.#byName.get(name);
    return existing?.serial === serial ? existing.settled : undefined;
  }
}
