import { showsPlainly } from "../kernel/value.ts";
import type { Registration } from "../resolve/types.ts";
import { LOOKUPS_KEPT } from "./limits.ts";

/**
 * Cache of lookup results. Most names are looked up many times between changes, and formatting the pid and revision strings costs
 * more than finding the entry.
 */
export class Lookups {
  readonly #found = new Map<string, Registration>();

  /** Returns a copy of the cached result, which the caller may modify. */
  get(name: string): Registration | undefined {
    const found = this.#found.get(name);
    if (found === undefined) return undefined;
    return {
      name: found.name,
      pid: found.pid,
      meta: found.meta,
      node: found.node,
      revision: found.revision,
    };
  }

  add(found: Registration): void {
    if (!showsPlainly(found)) return;
    if (this.#found.size >= LOOKUPS_KEPT) this.#found.clear();
    this.#found.set(found.name, { ...found });
  }

  /** Invalidates the cached result for the name. */
  forget(name: string): void {
    if (this.#found.size > 0) this.#found.delete(name);
  }
}
