/**
 * Returns a mutable deep copy of a decoded message. Its frozen objects and arrays are copied, including those inside a Map or
 * Set. Other values are reused, because they already belong to this reader. Cycles are preserved.
 */
export function mutableCopy(value: unknown, copied?: Map<object, object>): unknown {
  if (typeof value !== "object" || value === null) return value;
  const copies = copied ?? new Map<object, object>();
  const known = copies.get(value);
  if (known !== undefined) return known;
  const keep = <T extends object>(copy: T): T => {
    copies.set(value, copy);
    return copy;
  };
  if (value instanceof Map) {
    const copy = keep(new Map<unknown, unknown>());
    for (const [key, part] of value) copy.set(mutableCopy(key, copies), mutableCopy(part, copies));
    return copy;
  }
  if (value instanceof Set) {
    const copy = keep(new Set<unknown>());
    for (const part of value) copy.add(mutableCopy(part, copies));
    return copy;
  }
  if (!Object.isFrozen(value)) return value;
  const copy: object = keep(
    Array.isArray(value) ? [] : (Object.create(Object.getPrototypeOf(value)) as object),
  );
  // Preserve array holes, and define properties so that keys such as `__proto__` have no special meaning.
  if (Array.isArray(copy)) copy.length = (value as readonly unknown[]).length;
  for (const [key, part] of Object.entries(value)) {
    const descriptor = {
      value: mutableCopy(part, copies),
      writable: true,
      enumerable: true,
      configurable: true,
    };
    Object.defineProperty(copy, key, descriptor);
  }
  return copy;
}
