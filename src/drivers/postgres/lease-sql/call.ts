import {
  CLOCK_MS,
  COMMIT_AT_ONCE,
  IS_INTACT,
  NEWEST_STATE,
  namespaceLock,
  ofSession,
  USE_SCHEMA,
} from "./fragments.ts";
import { NAMES_PER_REQUEST, SWEEP_MS } from "./limits.ts";

/** The version of the procedure's arguments and answer. Incremented for changes that older nodes cannot handle. */
export const LAYOUT = 1;

/** Plans are kept, and one that was made for a small table must still use the index when the table has grown. */
const SETTINGS = `SET enable_seqscan = off
SET enable_bitmapscan = off
SET enable_sort = off
SET enable_hashjoin = off
SET enable_mergejoin = off
SET jit = off
SET plan_cache_mode = force_generic_plan
SET lock_timeout = 0`;

/** Executes one node's requests in order. An item's `slot` is the position of its name in `keys`. */
export const CALL_ROUTINES = `
-- The usual request, which runs beside others: it locks only its names, and does not change the state.
-- Returns its reply. Does nothing, and returns NULL, if the state must be advanced first, or the request needs it changed.
CREATE OR REPLACE FUNCTION rollcall_lease_run_shared(space text, given jsonb, keys text[], request jsonb)
RETURNS text LANGUAGE plpgsql
${SETTINGS}
AS $$
DECLARE
  kind text := request ->> 'kind';
  session text := request ->> 'session';
  items jsonb := request -> 'items';
  clock_ms bigint;
  floor bigint;
  sweep_at_ms bigint;
BEGIN
  IF kind NOT IN ('acquire', 'release', 'read', 'renew') OR jsonb_array_length(items) > ${NAMES_PER_REQUEST} THEN
    RETURN NULL;
  END IF;
  PERFORM pg_advisory_xact_lock_shared(${namespaceLock()});
  -- All requests lock their names in this order, so they cannot wait for each other in a cycle.
  PERFORM pg_advisory_xact_lock(hash) FROM (
    SELECT hashtextextended(keys[(item -> 'slot')::int], 0) FROM jsonb_array_elements(items) AS item ORDER BY 1
  ) AS sorted (hash);
  clock_ms := ${CLOCK_MS};
  SELECT max_token, sweep_ms + ${SWEEP_MS.written}
  INTO floor, sweep_at_ms
  FROM (
    SELECT *, ${IS_INTACT} AS is_intact
    ${NEWEST_STATE}
  ) AS state
  WHERE is_intact AND settings = given AND clock_ms >= now_ms AND clock_ms < valid_until_ms
    AND EXISTS (SELECT FROM rollcall_lease WHERE key = space)
    AND (request -> 'connection')::bigint IS NOT DISTINCT FROM ${ofSession("connection")};
  IF NOT FOUND THEN
    RETURN NULL;
  ELSIF kind <> 'renew' THEN
    RETURN rollcall_lease_run_items(space, floor, sweep_at_ms, keys, kind, session, items);
  END IF;
  UPDATE rollcall_lease_session
  SET expires_ms = greatest(expires_ms, clock_ms + (given -> 'ttlMs')::bigint)
  WHERE ctid = ${ofSession("ctid")};
  RETURN format('{"kind":"kept","serverMs":%s,"maxToken":%s}', clock_ms, floor);
END $$;

-- Executes the requests that have no reply yet, and returns the call's answer. It locks the namespace, and advances its state.
CREATE OR REPLACE FUNCTION rollcall_lease_run_exclusive(
  space text, given jsonb, keys text[], requests jsonb, replies text[]
) RETURNS text LANGUAGE plpgsql
${SETTINGS}
AS $$
DECLARE
  clock_ms bigint;
  previous rollcall_lease_state;
  state rollcall_lease_state;
  has_forgotten boolean;
  request jsonb;
  kind text;
  session text;
  sweep_at_ms bigint;
  admitted record;
  stored record;
BEGIN
  -- This fails on a standby, with a clearer error than its unlogged tables would give.
  PERFORM txid_current();
  PERFORM pg_advisory_xact_lock(${namespaceLock()});
  clock_ms := ${CLOCK_MS};
  SELECT * INTO previous ${NEWEST_STATE};
  IF NOT FOUND THEN
    previous := (space, 0, NULL, clock_ms, 0, 0, true, 0, 0, NULL, NULL, NULL, NULL);
  END IF;
  IF previous.settings <> given THEN
    SELECT id INTO session FROM rollcall_lease_session WHERE namespace = space AND expires_ms > clock_ms LIMIT 1;
    IF FOUND THEN
      PERFORM ${COMMIT_AT_ONCE};
      RETURN jsonb_build_object('theirs', previous.settings::text, 'session', session);
    END IF;
  END IF;

  -- This row is missing if a crash or a failover has emptied the unlogged tables.
  INSERT INTO rollcall_lease (key, version) VALUES (space, 0) ON CONFLICT DO NOTHING;
  has_forgotten := FOUND OR (
    SELECT ${IS_INTACT}
    ${NEWEST_STATE}
  ) IS NOT true;
  state := rollcall_lease_advance_state(previous, given, has_forgotten, clock_ms);
  state := rollcall_lease_sweep_names(state, previous.sweep_ms);
  sweep_at_ms := state.sweep_ms + ${SWEEP_MS.written};

  FOR place IN cardinality(replies) .. jsonb_array_length(requests) - 1 LOOP
    request := requests -> place;
    admitted := rollcall_lease_admit_request(state, given, request);
    state := admitted.state;
    kind := request ->> 'kind';
    session := request ->> 'session';
    IF admitted.reply IS NOT NULL THEN
      replies := replies || admitted.reply::text;
    ELSIF kind IN ('confirm', 'attach') THEN
      stored := rollcall_lease_apply_rules(
        space, state.max_token, sweep_at_ms, keys, kind, session, request -> 'items',
        array_fill(NULL::text, ARRAY[jsonb_array_length(request -> 'items')])
      );
      state.max_token := greatest(state.max_token, stored.highest_token);
      replies := replies || format('{"kind":"confirmed","items":[%s]}', array_to_string(stored.results, ','));
    ELSE
      replies := replies
        || rollcall_lease_run_items(space, state.max_token, sweep_at_ms, keys, kind, session, request -> 'items');
    END IF;
  END LOOP;
  PERFORM rollcall_lease_save_state(previous, state);
  RETURN format('{"nowMs":%s,"replies":[%s]}', clock_ms, array_to_string(replies, ','));
END $$;

-- What nodes call. It commits before it answers, so a client that stops reading holds no lock.
-- "layout" is a text, so that calls still prefer this procedure if the SQL of 0.10.0 runs again and adds its own.
CREATE OR REPLACE PROCEDURE rollcall_lease_call(
  layout text, schema text, space text, settings jsonb, keys text[], requests jsonb, INOUT answer text
) LANGUAGE plpgsql AS $$
DECLARE
  replies text[] := '{}';
  reply text;
BEGIN
  IF layout <> '${LAYOUT}' THEN
    RAISE 'The lease tables have layout ${LAYOUT}, and this version of Rollcall needs layout %', layout;
  END IF;
  -- At a stricter level, the snapshot would be from before the wait for a lock. Only a new transaction can change the level.
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
  END IF;
  FOR place IN 0 .. jsonb_array_length(requests) - 1 LOOP
    answer := ${USE_SCHEMA}
      || ${COMMIT_AT_ONCE};
    reply := rollcall_lease_run_shared(space, settings, keys, requests -> place);
    COMMIT AND CHAIN;
    EXIT WHEN reply IS NULL;
    replies := replies || reply;
  END LOOP;
  -- A call without requests also takes the exclusive way. That writes, and so fails on a read-only server.
  IF reply IS NULL THEN
    PERFORM ${USE_SCHEMA};
    answer := rollcall_lease_run_exclusive(space, settings, keys, requests, replies);
    COMMIT;
  ELSE
    answer := format('{"nowMs":%s,"replies":[%s]}', ${CLOCK_MS}, array_to_string(replies, ','));
  END IF;
END $$;
`;
