/**
 * Returns the value of the key, which is created and added first if it is missing.
 *
 * @param create gets the key, so that a hot path need not allocate a closure for each call
 */
export function getOrCreate<K, V>(
  map: { get(key: K): V | undefined; set(key: K, value: V): unknown },
  key: K,
  create: (key: NoInfer<K>) => NoInfer<V>,
): V {
  const known = map.get(key);
  if (known !== undefined) return known;
  const created = create(key);
  map.set(key, created);
  return created;
}
