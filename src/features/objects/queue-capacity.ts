/**
 * True if a queue limited to `limit` entries has room for one more. A full queue is purged of abandoned entries only if its first
 * entry is abandoned. This avoids most scans, because callers usually give up in arrival order.
 */
export function hasRoom<T>(
  queue: T[],
  limit: number,
  isAwaited: (item: T) => boolean,
  onDropped?: (item: T) => void,
): boolean {
  const [first] = queue;
  if (queue.length < limit || first === undefined) return true;
  if (isAwaited(first)) return false;
  for (const item of queue.splice(0)) {
    if (isAwaited(item)) queue.push(item);
    else onDropped?.(item);
  }
  return queue.length < limit;
}
