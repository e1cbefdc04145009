/** One page of a long list, in order of its keys. */
export interface Page<T> {
  readonly items: readonly T[];
  /** Give it as `after` for the next page; absent on the last. */
  readonly next?: string;
}

export interface PageQuery {
  readonly prefix: string;
  readonly after?: string | undefined;
  readonly limit: number;
}

/** Each page looks through the changes since the keys were sorted. Over so many, they are sorted in. */
const MOST_CHANGES = 10_000;

interface Order {
  /** The keys as they were: some may be gone. */
  readonly sorted: readonly string[];
  readonly added: Set<string>;
  changes: number;
}

/** A Map that is read in pages without a look at all its keys for each. It keeps no order until somebody reads one. */
export class PagedMap<V> extends Map<string, V> {
  #order: Order | undefined;

  /** Without entries: `Map` would set them before there is room for their order. */
  constructor() {
    super([]);
  }

  override set(key: string, value: V): this {
    if (this.#order !== undefined && !this.has(key)) this.#changed()?.added.add(key);
    return super.set(key, value);
  }

  override delete(key: string): boolean {
    this.#changed()?.added.delete(key);
    return super.delete(key);
  }

  override clear(): void {
    this.#order = undefined;
    super.clear();
  }

  page(query: PageQuery): Page<readonly [key: string, value: V]> {
    const { after, limit, prefix } = query;
    const { sorted, added } = this.#sort();
    const keys = new Set<string>();
    const first = placeOf(sorted, (key) => key < prefix || (after !== undefined && key <= after));
    for (let place = first; keys.size <= limit; place += 1) {
      const key = sorted[place];
      if (key === undefined) break;
      if (this.has(key)) keys.add(key);
    }
    for (const key of added) keys.add(key);
    const { items, ...rest } = pageOf(keys, (key) => key, query);
    return { items: items.map((key) => [key, this.get(key) as V]), ...rest };
  }

  #sort(): Order {
    if (this.#order !== undefined && this.#order.changes <= MOST_CHANGES) return this.#order;
    const { sorted, added } = this.#order ?? { sorted: [], added: this };
    // What is in order already costs the sort little.
    const keys = [...sorted.filter((key) => this.has(key) && !added.has(key)), ...added.keys()];
    this.#order = { sorted: keys.sort(), added: new Set(), changes: 0 };
    return this.#order;
  }

  /** An order with more changes than keys saves nothing, and holds on to keys that are gone. */
  #changed(): Order | undefined {
    if (this.#order === undefined) return undefined;
    this.#order.changes += 1;
    if (this.#order.changes >= this.#order.sorted.length) this.#order = undefined;
    return this.#order;
  }
}

/** Keeps no more than a page of the rows at a time, however many there are. */
export function pageOf<T>(rows: Iterable<T>, keyOf: (row: T) => string, query: PageQuery): Page<T> {
  const { after, limit, prefix } = query;
  const kept: { readonly key: string; readonly row: T }[] = [];
  for (const row of rows) {
    const key = keyOf(row);
    if (!key.startsWith(prefix) || (after !== undefined && key <= after)) continue;
    const last = kept[limit];
    if (last !== undefined && key >= last.key) continue;
    kept.splice(
      placeOf(kept, (each) => each.key <= key),
      0,
      { key, row },
    );
    // One more than the page: to know whether there is another.
    if (kept.length > limit + 1) kept.pop();
  }
  const items = kept.slice(0, limit).map(({ row }) => row);
  const lastKey = kept[limit - 1]?.key;
  return kept.length > limit && lastKey !== undefined ? { items, next: lastKey } : { items };
}

/** The first place in a sorted list whose item is not before what is sought. */
function placeOf<T>(sorted: readonly T[], isBefore: (item: T) => boolean): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const item = sorted[middle];
    if (item !== undefined && isBefore(item)) low = middle + 1;
    else high = middle;
  }
  return low;
}
