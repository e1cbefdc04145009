/** Deletes the oldest entries until the map has no more than the given number. */
export function evictOldest(table: Map<unknown, unknown> | Set<unknown>, maxSize: number): void {
  // Return early: reaching a Map's first key means skipping all recently deleted entries, which is slow.
  if (table.size <= maxSize) return;
  for (const oldest of table.keys()) {
    if (table.size <= maxSize) return;
    table.delete(oldest);
  }
}
