/** Deletes the oldest entries until the map has no more than the given number. */
export function forgetOldest(table: Map<unknown, unknown>, most: number): void {
  // Return early: reaching a Map's first key means skipping all recently deleted entries, which is slow.
  if (table.size <= most) return;
  for (const oldest of table.keys()) {
    if (table.size <= most) return;
    table.delete(oldest);
  }
}
