/** The largest `limit` of `inspect()`. */
export const MAX_ROWS = 100;
/** A full tally keeps only its `MAX_ROWS` largest entries. */
const MAX_KEYS = 10_000;

interface Entry<T> {
  latest: T;
  count: number;
  ms: number;
}

const order = <T>(a: Entry<T>, b: Entry<T>): number => b.ms - a.ms || b.count - a.count;

/** Sums by key, in bounded memory. Ranks by time, then by count. */
export class Tally<T> {
  #entries = new Map<unknown, Entry<T>>();

  add(key: unknown, latest: T, count = 1, ms = 0): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) {
      if (this.#entries.size >= MAX_KEYS) this.#entries = new Map(this.#top(MAX_ROWS));
      this.#entries.set(key, { latest, count, ms });
      return;
    }
    entry.latest = latest;
    entry.count += count;
    entry.ms += ms;
  }

  top(limit: number): Entry<T>[] {
    return this.#top(limit).map(([, entry]) => entry);
  }

  #top(limit: number): [unknown, Entry<T>][] {
    const top: [unknown, Entry<T>][] = [];
    for (const pair of this.#entries) {
      const index = top.findLastIndex(([, other]) => order(other, pair[1]) <= 0) + 1;
      if (index < limit) top.splice(index, 0, pair);
      if (top.length > limit) top.pop();
    }
    return top;
  }
}
