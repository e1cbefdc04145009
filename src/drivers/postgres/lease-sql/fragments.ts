// SQL that several routines share. As functions of their own, these would cost more than the work that they do.

export const CLOCK_MS = "floor(date_part('epoch', clock_timestamp()) * 1000)::bigint";

/** Returns the key of the advisory lock on a namespace. Most calls share it. */
export function namespaceLock(namespace = "space"): string {
  return `hashtextextended('rollcall leases ' || ${namespace}, 0)`;
}

/**
 * Lets the commit wait for no disk and no replica. Unlogged tables are not enough: reading the state or the catalog
 * sometimes writes to the WAL, to prune a page or to set hint bits.
 */
export const COMMIT_AT_ONCE = "set_config('synchronous_commit', 'off', true)";

/** Makes the names of the tables and routines mean those in `schema`, until the transaction ends. */
export const USE_SCHEMA = "pg_catalog.set_config('search_path', pg_catalog.quote_ident(schema), true)";

/** Ends a query for the state of `space`. */
export const NEWEST_STATE = "FROM rollcall_lease_state WHERE namespace = space ORDER BY version DESC LIMIT 1";

/** False for a state from a dump, which is in another table, or was written by another transaction, than it says. */
export const IS_INTACT = "written_in = tableoid AND written_by = xmin";

/** Returns a subquery for a column of the newest row of a session in `space`. A session is live while it has a row. */
export function ofSession(column: string, id = "session"): string {
  return `(
      SELECT ${column} FROM rollcall_lease_session
      WHERE id = ${id} AND namespace = space ORDER BY expires_ms DESC LIMIT 1
    )`;
}
