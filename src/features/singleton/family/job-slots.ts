import { addCount } from "../../../kernel/collections/add-count.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";

/**
 * Counts one node's jobs for `maxJobsPerNode`, from the order to add a candidate until it has left. Candidates for the same key share
 * a slot, as in a hot reload, because only one of them can hold the name.
 */
export class JobSlots {
  /** The number of candidates, by family and key. */
  readonly #families = new Map<string, Map<string, number>>();

  hasRoom(family: string, key: string, maxJobs: number): boolean {
    const keys = this.#families.get(family);
    return keys === undefined || keys.has(key) || keys.size < maxJobs;
  }

  count(family: string, key: string, change: 1 | -1): void {
    const keys = getOrCreate(this.#families, family, () => new Map<string, number>());
    addCount(keys, key, change);
    if (keys.size === 0) this.#families.delete(family);
  }
}
