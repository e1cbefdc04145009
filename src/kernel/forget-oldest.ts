/** Forgets what was put in first, until no more than so many are left. */
export function forgetOldest(table: Map<unknown, unknown>, most: number): void {
  // The way to the first one leads past all that were deleted lately.
  if (table.size <= most) return;
  for (const oldest of table.keys()) {
    if (table.size <= most) return;
    table.delete(oldest);
  }
}
