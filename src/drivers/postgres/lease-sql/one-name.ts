import { MAX_TOKEN } from "../../../lease/limits.ts";
import { LAYOUT } from "./call.ts";
import { CLOCK_MS, NAMESPACE_LOCK, ofSession, STATE } from "./fragments.ts";
import { SWEEP_MS } from "./limits.ts";
import { grantFreeName, grantNewName, releaseUnwantedName } from "./uncontended.ts";

// Most calls are about one name. PostgreSQL prepares each expression again in each transaction, so their cost is mostly the
// length of the code that they run.

/** What a procedure for one name begins with. It has no `SET` clause, which would forbid it to commit. */
const PREPARE = `pg_catalog.set_config('search_path', pg_catalog.quote_ident(schema), true)
      || set_config('enable_seqscan', 'off', true)
      || set_config('plan_cache_mode', 'force_generic_plan', true)
      || pg_advisory_xact_lock_shared(${NAMESPACE_LOCK})::text
      || pg_advisory_xact_lock(hashtextextended(wanted, 0))::text`;

/** Returns the statements with which a procedure for one name hands its request to `_call`. */
function passOn(kind: string, itemFields: string): string {
  return `PERFORM pg_catalog.set_config('search_path', pg_catalog.quote_ident(schema), true);
    CALL rollcall_lease_call('${LAYOUT}'::text, schema, space, given::jsonb, ARRAY[wanted], jsonb_build_array(
      jsonb_build_object('kind', '${kind}', 'session', session, 'connection', sent_on, 'items', jsonb_build_array(
        jsonb_strip_nulls(jsonb_build_object(
          'slot', 1, 'claim', own_claim, ${itemFields}
        ))
      ))
    ), answer);`;
}

/** These answer with the bare token. In any other case than the usual one, they pass the request on, and answer like `_call`. */
export const ONE_NAME_PROCEDURES = `
-- An "acquire" with one item, and without a ticket above 0.
CREATE OR REPLACE PROCEDURE rollcall_lease_take_one(
  schema text, space text, given text, session text, sent_on bigint, wanted text, own_claim bigint,
  proposal bigint, own_value text, queued int, INOUT answer text
) LANGUAGE plpgsql AS $$
DECLARE
  least_token bigint;
  sweep_at_ms bigint;
  granted bigint;
BEGIN
  IF current_setting('transaction_isolation') = 'read committed' THEN
    answer := ${PREPARE};
    SELECT greatest(proposal, max_token + 1), sweep_ms + ${SWEEP_MS.written}
    INTO least_token, sweep_at_ms
    FROM ${STATE} AS state
    WHERE is_intact AND int8range(now_ms, valid_until_ms) @> ${CLOCK_MS}
      AND max_token < ${MAX_TOKEN} AND sent_on = ${ofSession("connection")};
    IF FOUND THEN
      ${grantFreeName()}
      RETURNING token INTO granted;
      IF NOT FOUND THEN
        ${grantNewName()}
        RETURNING token INTO granted;
      END IF;
    END IF;
  END IF;
  COMMIT;
  answer := granted;
  IF answer IS NULL THEN
    ${passOn("acquire", "'proposal', proposal, 'value', own_value, 'ticket', CASE queued WHEN 1 THEN 0 END")}
  END IF;
END $$;

-- A "release" with one item, which leaves the queue. A live session may release in any state of its namespace.
CREATE OR REPLACE PROCEDURE rollcall_lease_release_one(
  schema text, space text, given text, session text, sent_on bigint, wanted text, own_claim bigint, INOUT answer text
) LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('transaction_isolation') = 'read committed' THEN
    answer := ${PREPARE};
    ${releaseUnwantedName()}
      AND sent_on = ${ofSession("connection")}
    RETURNING token INTO answer;
  END IF;
  COMMIT;
  IF answer IS NULL THEN
    ${passOn("release", "'leave', true")}
  END IF;
END $$;
`;
