// SQL that several routines share. As functions of their own, these would cost more than the work that they do.

export const CLOCK_MS = "floor(date_part('epoch', clock_timestamp()) * 1000)::bigint";

/** The key of the advisory lock on the namespace `space`. Most calls share it. */
export const NAMESPACE_LOCK = "hashtextextended('rollcall leases ' || space, 0)";

/** The newest row of the state of `space`. `is_intact` is false for one from a dump, which another transaction has written. */
export const STATE = `(
      SELECT *, run = tableoid::text || ' ' || xmin::text AS is_intact FROM rollcall_lease_state
      WHERE namespace = space ORDER BY version DESC LIMIT 1
    )`;

/** What `STATE` expects in the column `run`, for a row that this transaction writes. */
export const RUN = "'rollcall_lease_state'::regclass::oid || ' ' || txid_current() % 4294967296";

/** Returns a subquery for a column of the newest row of a session in `space`. A session is live while it has a row. */
export function ofSession(column: string, id = "session"): string {
  return `(
      SELECT ${column} FROM rollcall_lease_session
      WHERE id = ${id} AND namespace = space ORDER BY expires_ms DESC LIMIT 1
    )`;
}
