import { lowerBound } from "../../../kernel/collections/lower-bound.ts";

/** One page of a list, sorted by key. */
export interface Page<T> {
  readonly items: readonly T[];
  /** Pass it as `after` to get the next page. Absent on the last page. */
  readonly next?: string;
}

export interface PageQuery {
  readonly prefix: string;
  readonly after?: string | undefined;
  readonly limit: number;
}

/** Reading a page scans the keys added since the last sort. After this many changes, the keys are sorted again. */
const MAX_UNSORTED_CHANGES = 10_000;

interface SortedIndex {
  /** The keys at the time of the last sort. Some may have been deleted since. */
  readonly sorted: readonly string[];
  readonly added: Set<string>;
  changes: number;
}

/** A Map that can be read in sorted pages without scanning all keys for each page. The sorted index is built on the first read. */
export class PagedMap<V> extends Map<string, V> {
  #order: SortedIndex | undefined;

  /** Takes no initial entries, because `Map` would call `set` before `#order` is initialized. */
  constructor() {
    super([]);
  }

  override set(key: string, value: V): this {
    if (this.#order !== undefined && !this.has(key)) this.#countChange()?.added.add(key);
    return super.set(key, value);
  }

  override delete(key: string): boolean {
    this.#countChange()?.added.delete(key);
    return super.delete(key);
  }

  override clear(): void {
    this.#order = undefined;
    super.clear();
  }

  page(query: PageQuery, isShown = (_key: string) => true): Page<readonly [key: string, value: V]> {
    const { after, limit, prefix } = query;
    const { sorted, added } = this.#sort();
    const keys = new Set<string>();
    const first = lowerBound(sorted, (key) => key < prefix || (after !== undefined && key <= after));
    for (let index = first; keys.size <= limit; index += 1) {
      const key = sorted[index];
      if (!key?.startsWith(prefix)) break;
      if (this.has(key) && isShown(key)) keys.add(key);
    }
    for (const key of added) if (isShown(key)) keys.add(key);
    const { items, ...rest } = pageOf(keys, (key) => key, query);
    return { items: items.map((key) => [key, this.get(key) as V]), ...rest };
  }

  #sort(): SortedIndex {
    if (this.#order !== undefined && this.#order.changes <= MAX_UNSORTED_CHANGES) return this.#order;
    const { sorted, added } = this.#order ?? { sorted: [], added: this };
    // Most keys are already in order, which makes this sort cheap.
    const keys = [...sorted.filter((key) => this.has(key) && !added.has(key)), ...added.keys()];
    this.#order = { sorted: keys.sort(), added: new Set(), changes: 0 };
    return this.#order;
  }

  /**
   * Counts a change. Drops the sorted index once it has as many changes as keys: it then saves nothing, and retains deleted keys.
   */
  #countChange(): SortedIndex | undefined {
    if (this.#order === undefined) return undefined;
    this.#order.changes += 1;
    if (this.#order.changes >= this.#order.sorted.length) this.#order = undefined;
    return this.#order;
  }
}

/** Selects one page from unsorted rows, holding no more than a page in memory at a time. */
export function pageOf<T>(rows: Iterable<T>, keyOf: (row: T) => string, query: PageQuery): Page<T> {
  const { after, limit, prefix } = query;
  const kept: { readonly key: string; readonly row: T }[] = [];
  for (const row of rows) {
    const key = keyOf(row);
    if (!key.startsWith(prefix) || (after !== undefined && key <= after)) continue;
    const last = kept[limit];
    if (last !== undefined && key >= last.key) continue;
    kept.splice(
      lowerBound(kept, (each) => each.key <= key),
      0,
      { key, row },
    );
    // Keep one extra row to detect whether there is a next page.
    if (kept.length > limit + 1) kept.pop();
  }
  const items = kept.slice(0, limit).map(({ row }) => row);
  const lastKey = kept[limit - 1]?.key;
  return kept.length > limit && lastKey !== undefined ? { items, next: lastKey } : { items };
}
