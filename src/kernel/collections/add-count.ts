/** A `Map` or a `HashTable`. */
interface Counts<K> extends Pick<Map<K, number>, "get" | "delete"> {
  set(key: K, count: number): unknown;
}

/** Changes a count, and returns the new one. The map has only positive counts, so that its keys are those in use. */
export function addCount<K>(counts: Counts<K>, key: K, change: number): number {
  const count = (counts.get(key) ?? 0) + change;
  if (count > 0) counts.set(key, count);
  else counts.delete(key);
  return count;
}
