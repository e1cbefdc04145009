const NONE: ReadonlySet<never> = new Set();

/** A multimap: maps each key to a non-empty set of values. */
export class SetsByKey<K, V> {
  readonly #sets = new Map<K, Set<V>>();

  /** The number of keys. */
  get size(): number {
    return this.#sets.size;
  }

  get(key: K): ReadonlySet<V> {
    return this.#sets.get(key) ?? NONE;
  }

  keys(): IterableIterator<K> {
    return this.#sets.keys();
  }

  entries(): IterableIterator<[K, ReadonlySet<V>]> {
    return this.#sets.entries();
  }

  add(key: K, value: V): void {
    const set = this.#sets.get(key);
    if (set === undefined) this.#sets.set(key, new Set([value]));
    else set.add(value);
  }

  /** Returns false if the value was not present. */
  delete(key: K, value: V): boolean {
    const set = this.#sets.get(key);
    if (set?.delete(value) !== true) return false;
    if (set.size === 0) this.#sets.delete(key);
    return true;
  }

  /** Removes the key and returns its values. */
  take(key: K): ReadonlySet<V> {
    const set = this.get(key);
    this.#sets.delete(key);
    return set;
  }
}
