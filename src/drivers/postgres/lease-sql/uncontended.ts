import { MAX_TOKEN } from "../../../lease/limits.ts";
import { LAYOUT } from "./call.ts";
import { CLOCK_MS, NAMESPACE_LOCK, ofSession, STATE } from "./fragments.ts";
import { SWEEP_MS } from "./limits.ts";

// Most locks have no rival. One statement then has the same effect as the rules in `votes.ts`, and sets `granted` to the token.
// PostgreSQL prepares each expression again in each transaction, so a lock's cost is mostly the length of the code that it runs.

const NEWEST_ROW =
  "ctid = (SELECT ctid FROM rollcall_lease WHERE key = wanted ORDER BY version DESC LIMIT 1)";

/** A caller that is ready to wait is first in the queue while it holds the name. `queued` is then 1, and otherwise 0. */
const GRANT_FREE_NAME = `UPDATE rollcall_lease
      SET version = version + 1,
        sweep_ms = sweep_at_ms,
        holder = session,
        claim = own_claim,
        token = greatest(least_token, token + 1),
        value = own_value,
        queue_sessions = (ARRAY[session])[: queued],
        queue_owners = ('{1}'::int[])[: queued],
        queue_claims = (ARRAY[own_claim])[: queued],
        queue_tickets = ('{1}'::bigint[])[: queued]
      WHERE ${NEWEST_ROW}
        AND holder IS NULL AND queue_owners = '{}' AND token < ${MAX_TOKEN}
      RETURNING token INTO granted;
      IF NOT FOUND THEN
        INSERT INTO rollcall_lease
        SELECT wanted, ${CLOCK_MS} * 1000, space, sweep_at_ms, session, own_claim, least_token, own_value,
          (ARRAY[session])[: queued], ('{1}'::int[])[: queued], (ARRAY[own_claim])[: queued], ('{1}'::bigint[])[: queued]
        WHERE (SELECT version FROM rollcall_lease WHERE key = wanted ORDER BY version DESC LIMIT 1) IS NULL
        RETURNING token INTO granted;
      END IF;`;

/** It changes no indexed column, so PostgreSQL can usually leave the indexes alone. */
const RELEASE_UNWANTED_NAME = `UPDATE rollcall_lease
      SET holder = NULL,
        value = NULL,
        queue_sessions = '{}',
        queue_owners = '{}',
        queue_claims = '{}',
        queue_tickets = '{}',
        reserved_until_ms = NULL
      WHERE ${NEWEST_ROW}
        AND holder = session AND claim = own_claim AND queue_sessions <@ ARRAY[holder] AND queue_claims <@ ARRAY[claim]`;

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

export const BATCH_FUNCTION = `
-- Executes the items of a request, and returns its reply. From the first item that has a rival, it leaves them to the full rules.
CREATE OR REPLACE FUNCTION rollcall_lease_run_items(
  space text, floor bigint, sweep_at_ms bigint, keys text[], kind text, session text, items jsonb
) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  item jsonb;
  wanted text;
  own_claim bigint;
  own_value text;
  least_token bigint;
  queued int;
  granted bigint;
  results text[] := '{}';
BEGIN
  FOR position IN 0 .. jsonb_array_length(items) - 1 LOOP
    item := items -> position;
    wanted := keys[(item -> 'slot')::int];
    own_claim := (item -> 'claim')::bigint;
    IF kind = 'acquire' THEN
      least_token := greatest((item -> 'proposal')::bigint, floor + 1);
      queued := CASE WHEN item -> 'ticket' IS NULL THEN 0 WHEN item -> 'ticket' = '0' THEN 1 END;
      EXIT WHEN queued IS NULL OR least_token > ${MAX_TOKEN};
      own_value := item ->> 'value';
      ${GRANT_FREE_NAME}
      EXIT WHEN NOT FOUND;
      results := results || ('{"kind":"granted","token":' || granted::text || '}');
    ELSE
      EXIT WHEN kind <> 'release' OR item -> 'leave' <> 'true';
      ${RELEASE_UNWANTED_NAME};
      EXIT WHEN NOT FOUND;
      results := results || '{"next":null}'::text;
    END IF;
  END LOOP;
  IF cardinality(results) < jsonb_array_length(items) THEN
    results := results
      || (rollcall_lease_apply_rules(space, floor, sweep_at_ms, keys, kind, session, items, cardinality(results))).results;
  END IF;
  kind := CASE kind WHEN 'acquire' THEN 'acquired' WHEN 'release' THEN 'released' ELSE kind END;
  RETURN '{"kind":"' || kind || '","items":[' || array_to_string(results, ',') || ']}';
END $$;
`;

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
      ${GRANT_FREE_NAME}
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
    ${RELEASE_UNWANTED_NAME}
      AND sent_on = ${ofSession("connection")}
    RETURNING token INTO answer;
  END IF;
  COMMIT;
  IF answer IS NULL THEN
    ${passOn("release", "'leave', true")}
  END IF;
END $$;
`;
