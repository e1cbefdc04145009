/** A strict name, and the scope that it is in. */
export interface ScopedName {
  readonly scope: string;
  readonly name: string;
}

/**
 * Returns a name's key on the lease servers, which have no scopes. The length prefix prevents collisions, such as between name
 * `b:c` in scope `a` and name `c` in scope `a:b`.
 */
export function keyOf(scope: string, name: string): string {
  return `${scope.length}:${scope}:${name}`;
}

/** The inverse of `keyOf`. @param key a key that `keyOf` returned */
export function nameOfKey(key: string): ScopedName {
  const start = key.indexOf(":") + 1;
  const end = start + Number.parseInt(key, 10);
  return { scope: key.slice(start, end), name: key.slice(end + 1) };
}
