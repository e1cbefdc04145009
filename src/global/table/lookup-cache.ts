import { hasPlainMeta } from "../../kernel/values/value.ts";
import type { Registration } from "../../resolve/types.ts";
import { MAX_CACHED_LOOKUPS } from "../limits.ts";

/**
 * Cache of lookup results. Most names are looked up many times between changes, and formatting the pid and revision strings costs
 * more than finding the entry.
 */
export class LookupCache {
  readonly #cache = new Map<string, Registration>();

  /** Returns a copy of the cached result, which the caller may modify. */
  get(name: string): Registration | undefined {
    const found = this.#cache.get(name);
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
    if (!hasPlainMeta(found)) return;
    if (this.#cache.size >= MAX_CACHED_LOOKUPS) this.#cache.clear();
    this.#cache.set(found.name, { ...found });
  }

  /** Invalidates the cached result for the name. */
  invalidate(name: string): void {
    if (this.#cache.size > 0) this.#cache.delete(name);
  }
}
