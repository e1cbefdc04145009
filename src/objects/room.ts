/**
 * True if a queue limited to `most` entries has room for one more. A full queue is purged of abandoned entries only if its first
 * entry is abandoned. This avoids most scans, because callers usually give up in arrival order.
 */
export function hasRoom<T>(
  line: T[],
  most: number,
  isAwaited: (one: T) => boolean,
  forget: (one: T) => void,
): boolean {
  const [first] = line;
  if (line.length < most || first === undefined) return true;
  if (isAwaited(first)) return false;
  for (const one of line.splice(0)) {
    if (isAwaited(one)) line.push(one);
    else forget(one);
  }
  return line.length < most;
}
