type Table = Map<unknown, unknown> | Set<unknown>;

/** In a smaller table, a new iterator finds the oldest entry quickly enough. */
const MIN_CURSOR_SIZE = 256;

/** An idle iterator keeps the table's earlier storage alive, so it is dropped after this many calls without an eviction. */
const MAX_IDLE_CALLS = 1_024;

/** A new iterator has to skip all recently deleted entries, which takes time in proportion to the table's size. */
const cursors = new WeakMap<Table, { readonly keys: Iterator<unknown>; idleCalls: number }>();

/** Deletes the oldest entries until the map has no more than the given number. */
export function evictOldest(table: Table, maxSize: number): void {
  let cursor = maxSize < MIN_CURSOR_SIZE ? undefined : cursors.get(table);
  if (table.size <= maxSize) {
    if (cursor !== undefined && ++cursor.idleCalls >= MAX_IDLE_CALLS) cursors.delete(table);
    return;
  }
  if (cursor === undefined) {
    cursor = { keys: table.keys(), idleCalls: 0 };
    if (maxSize >= MIN_CURSOR_SIZE) cursors.set(table, cursor);
  }
  cursor.idleCalls = 0;
  while (table.size > maxSize) table.delete(cursor.keys.next().value);
}
