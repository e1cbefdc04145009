import { MAX_TOKEN } from "../../../lease/limits.ts";
import { CLOCK_MS } from "./fragments.ts";

// Most locks have no rival. One of these statements then has the same effect as the rules in `votes.ts`. Each reads an item as
// `wanted`, `own_claim`, `own_value`, `least_token` and `queued`: variables, or the columns of the clause `from`.
// A caller that is ready to wait is first in the queue while it holds the name. `queued` is then 1, and otherwise 0.

const NEWEST_ROW = "(SELECT ctid FROM rollcall_lease WHERE key = wanted ORDER BY version DESC LIMIT 1)";

/** A busy name's indexed columns change only once for each state, so PostgreSQL can usually leave the indexes alone. */
export function grantFreeName(from = ""): string {
  return `UPDATE rollcall_lease
      SET version = version + (sweep_ms <> sweep_at_ms)::int,
        sweep_ms = sweep_at_ms,
        holder = session,
        claim = own_claim,
        token = greatest(least_token, token + 1),
        value = own_value,
        queue_sessions = (ARRAY[session])[: queued],
        queue_owners = ('{1}'::int[])[: queued],
        queue_claims = (ARRAY[own_claim])[: queued],
        queue_tickets = ('{1}'::bigint[])[: queued]${from}
      WHERE ctid = ${NEWEST_ROW}
        AND holder IS NULL AND queue_owners = '{}' AND token < ${MAX_TOKEN}`;
}

/** The version starts at the clock, above those of the name's swept rows. */
export function grantNewName(from = ""): string {
  return `INSERT INTO rollcall_lease
        SELECT wanted, ${CLOCK_MS} * 1000, space, sweep_at_ms,
          session, own_claim, least_token, own_value,
          (ARRAY[session])[: queued], ('{1}'::int[])[: queued],
          (ARRAY[own_claim])[: queued], ('{1}'::bigint[])[: queued]${from}
        WHERE ${NEWEST_ROW} IS NULL`;
}

/** A release changes no indexed column. */
export const FREE_COLUMNS = `holder = NULL,
        value = NULL,
        queue_sessions = '{}',
        queue_owners = '{}',
        queue_claims = '{}',
        queue_tickets = '{}',
        reserved_until_ms = NULL`;

export const HAS_NO_WAITERS = "queue_sessions <@ ARRAY[holder] AND queue_claims <@ ARRAY[claim]";

export function releaseUnwantedName(from: string): string {
  return `UPDATE rollcall_lease
      SET ${FREE_COLUMNS}${from}
      WHERE ctid = ${NEWEST_ROW}
        AND holder = session AND claim = own_claim AND ${HAS_NO_WAITERS}`;
}
