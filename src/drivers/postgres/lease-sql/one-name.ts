import { MAX_TOKEN } from "../../../lease/limits.ts";
import { LAYOUT } from "./call.ts";
import {
  CLOCK_MS,
  COMMIT_AT_ONCE,
  IS_INTACT,
  NEWEST_STATE,
  namespaceLock,
  ofSession,
  USE_SCHEMA,
} from "./fragments.ts";
import { SWEEP_MS } from "./limits.ts";
import { FREE_COLUMNS, grantFreeName, grantNewName, HAS_NO_WAITERS } from "./uncontended.ts";

// Most calls are about one name. PostgreSQL prepares each expression again in each transaction, so their cost is mostly the
// length of the code that they run.

const IS_READ_COMMITTED = "current_setting('transaction_isolation') = 'read committed'";

export const TAKE_ONE_PROCEDURE = `
-- An "acquire" with one item, and without a ticket above 0. It answers with the token and the address of the row,
-- as "12 (0,3)". In any other case than the usual one, it passes the request on to the general procedure.
CREATE OR REPLACE PROCEDURE rollcall_lease_take_one(
  schema text, space text, given text, session text, sent_on bigint, wanted text, own_claim bigint,
  proposal bigint, own_value text, queued int, INOUT answer text
) LANGUAGE plpgsql AS $$
DECLARE
  is_usual boolean;
  least_token bigint;
  sweep_at_ms bigint;
BEGIN
  IF ${IS_READ_COMMITTED} THEN
    -- A SET clause would forbid the procedure to commit, and a PERFORM costs more than an assignment.
    answer := ${USE_SCHEMA}
      || set_config('enable_seqscan', 'off', true)
      || set_config('plan_cache_mode', 'force_generic_plan', true)
      || set_config('lock_timeout', '0', true)
      || ${COMMIT_AT_ONCE}
      || pg_advisory_xact_lock_shared(${namespaceLock()})::text
      || pg_advisory_xact_lock(hashtextextended(wanted, 0))::text;
    SELECT
      ${IS_INTACT}
        AND int8range(now_ms, valid_until_ms) @> ${CLOCK_MS}
        AND max_token < ${MAX_TOKEN} AND sent_on = ${ofSession("connection")},
      greatest(proposal, max_token + 1),
      sweep_ms + ${SWEEP_MS.written}
    INTO is_usual, least_token, sweep_at_ms
    ${NEWEST_STATE};
  END IF;
  IF is_usual THEN
    ${grantFreeName()}
    RETURNING concat(token, ' ', ctid) INTO answer;
    IF NOT FOUND THEN
      ${grantNewName()}
      RETURNING concat(token, ' ', ctid) INTO answer;
    END IF;
    IF FOUND THEN
      COMMIT;
      RETURN;
    END IF;
  END IF;

  COMMIT;
  PERFORM ${USE_SCHEMA};
  CALL rollcall_lease_call('${LAYOUT}'::text, schema, space, given::jsonb, ARRAY[wanted], jsonb_build_array(
    jsonb_build_object('kind', 'acquire', 'session', session, 'connection', sent_on, 'items', jsonb_build_array(
      jsonb_strip_nulls(jsonb_build_object(
        'slot', 1, 'claim', own_claim, 'proposal', proposal, 'value', own_value, 'ticket', CASE queued WHEN 1 THEN 0 END
      ))
    ))
  ), answer);
END $$;
`;

/**
 * Returns the statement that undoes a grant of `_take_one`, unless its row has changed or is in use. It then yields no row.
 * It needs no look at the session: it can end only that very grant, however late it runs.
 *
 * The values are the row's address, its key, the session, the claim, the token and the namespace.
 */
export function releaseOne(table: string): string {
  return `UPDATE ${table}
SET ${FREE_COLUMNS}
WHERE ctid = $1 AND holder = $3 AND claim = $4 AND token = $5 AND ${HAS_NO_WAITERS}
  AND ${IS_READ_COMMITTED}
  AND ${COMMIT_AT_ONCE} IS NOT NULL
  AND pg_try_advisory_xact_lock_shared(${namespaceLock("$6")})
  AND pg_try_advisory_xact_lock(hashtextextended($2, 0))
RETURNING '' AS answer`;
}
