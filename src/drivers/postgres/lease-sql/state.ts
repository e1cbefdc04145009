import { MAX_TOKEN } from "../../../lease/limits.ts";
import { LOST_TOKENS, STATE_AGE, SWEEP_MS } from "./limits.ts";

/** The state of a namespace, its guard and its sessions. The caller has locked the whole namespace. */
export const STATE_FUNCTIONS = `
-- How long a server without a state has surely granted nothing.
-- A new one may replace another, and a recovery may lose the state.
CREATE OR REPLACE FUNCTION rollcall_lease_idle_ms() RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
  BEGIN
    IF pg_last_wal_replay_lsn() IS NOT NULL THEN
      RETURN 0;
    END IF;
  EXCEPTION WHEN feature_not_supported OR insufficient_privilege THEN
    NULL;
  END;
  RETURN extract(epoch FROM clock_timestamp() - pg_postmaster_start_time()) * 1000;
END $$;

-- Advances the state to the present. Ends expired sessions, and starts a guard period if promises may have been forgotten.
CREATE OR REPLACE FUNCTION rollcall_lease_advance_state(
  INOUT state rollcall_lease_state, settings jsonb, has_forgotten boolean, now_ms bigint
) LANGUAGE plpgsql AS $$
DECLARE
  ttl_ms bigint := settings -> 'ttlMs';
  -- Leases from earlier settings may be longer.
  guard_ms bigint := greatest((settings -> 'guardMs')::bigint, (state.settings -> 'guardMs')::bigint);
  silence_ms bigint := now_ms - state.now_ms;
BEGIN
  -- Tokens follow the clock. This covers those that only the unlogged rows had, even if the clock has been set back.
  IF has_forgotten OR silence_ms < 0 THEN
    state.max_token := greatest(state.max_token + ${LOST_TOKENS}, (state.now_ms + guard_ms) * 1000);
    state.max_token := least(state.max_token, ${MAX_TOKEN});
  END IF;
  state.needs_floor := state.needs_floor OR has_forgotten;

  IF has_forgotten OR silence_ms NOT BETWEEN 0 AND ttl_ms / 2 THEN
    -- After mere silence, the guard ends once all sessions from before it are renewed or closed.
    state.unrenewed := NULL;
    IF NOT state.needs_floor AND silence_ms > 0 AND state.guard_until_ms <= state.now_ms THEN
      state.unrenewed := ARRAY(
        SELECT id FROM rollcall_lease_session WHERE namespace = state.namespace AND expires_ms > state.now_ms
      );
    END IF;
    state.guard_from_ms := now_ms;
    state.guard_until_ms := now_ms + greatest(guard_ms, state.guard_until_ms - greatest(now_ms, state.now_ms));
    -- A clock that went back must not keep a dead node's names.
    UPDATE rollcall_lease_session SET expires_ms = now_ms + ttl_ms
    WHERE namespace = state.namespace AND expires_ms > now_ms + ttl_ms;
  END IF;

  DELETE FROM rollcall_lease_session
  WHERE namespace = state.namespace AND expires_ms > state.now_ms AND expires_ms <= now_ms;

  IF state.settings IS NOT NULL THEN
    state.settings := settings;
  END IF;
  state.now_ms := now_ms;
  state.sweep_ms := state.sweep_ms + least(greatest(silence_ms, 0), ${SWEEP_MS.step});
END $$;

-- Deletes the unused names whose time has come since "from_ms" on the sweep's clock. The floor takes over their tokens.
CREATE OR REPLACE FUNCTION rollcall_lease_sweep_names(INOUT state rollcall_lease_state, from_ms bigint)
LANGUAGE plpgsql AS $$
BEGIN
  WITH swept AS (
    DELETE FROM rollcall_lease
    WHERE namespace = state.namespace AND sweep_ms > from_ms AND sweep_ms <= state.sweep_ms
      AND (holder IS NULL AND queue_sessions = '{}' OR NOT (queue_sessions || holder) && ARRAY(
        SELECT id FROM rollcall_lease_session WHERE namespace = state.namespace AND expires_ms > state.now_ms
      ))
    RETURNING token
  )
  SELECT greatest(state.max_token, max(token)) INTO state.max_token FROM swept;

  UPDATE rollcall_lease SET sweep_ms = sweep_ms + ${SWEEP_MS.inUse}
  WHERE namespace = state.namespace AND sweep_ms > from_ms AND sweep_ms <= state.sweep_ms;
END $$;

-- Applies the guard and the rules of sessions to a request. Leaves the reply NULL if the request's items may be executed.
CREATE OR REPLACE FUNCTION rollcall_lease_admit_request(
  INOUT state rollcall_lease_state, settings jsonb, request jsonb, OUT reply jsonb
) LANGUAGE plpgsql AS $$
DECLARE
  kind text := request ->> 'kind';
  sent_on bigint := request -> 'connection';
  guard text := state.guard_from_ms;
  is_empty boolean := state.settings IS NULL;
  session rollcall_lease_session;
  wait_ms bigint;
BEGIN
  SELECT * INTO session FROM rollcall_lease_session
  WHERE id = request ->> 'session' AND namespace = state.namespace
  ORDER BY expires_ms DESC LIMIT 1;

  IF kind IN ('renew', 'close') AND sent_on >= session.connection THEN
    state.unrenewed := array_remove(state.unrenewed, session.id);
  END IF;
  IF state.unrenewed = '{}' THEN
    state.guard_until_ms := 0;
  END IF;
  IF kind = 'recover' AND state.needs_floor AND request ->> 'guard' = guard
    AND (state.guard_until_ms <= state.now_ms OR (is_empty AND request -> 'first' = 'true'))
  THEN
    state.max_token := greatest(CASE WHEN NOT is_empty THEN state.max_token END, (request -> 'floor')::bigint);
    state.needs_floor := false;
    state.guard_until_ms := 0;
    state.settings := settings;
  END IF;

  wait_ms := greatest(state.guard_until_ms - state.now_ms, 0);
  IF state.needs_floor OR (wait_ms > 0 AND (session.id IS NULL OR kind NOT IN ('renew', 'release', 'close'))) THEN
    reply := jsonb_build_object(
      'kind', 'guarded',
      'guard', guard,
      'waitMs', wait_ms,
      'needsFloor', state.needs_floor,
      'empty', is_empty,
      -- A node skips the wait if an empty server has been up for longer than a lease.
      'upMs', CASE WHEN is_empty THEN rollcall_lease_idle_ms() ELSE 0 END,
      'ageMs', state.now_ms - state.guard_from_ms
    );
  ELSIF kind = 'recover' THEN
    reply := jsonb_build_object('kind', 'ready', 'maxToken', state.max_token);
  ELSIF kind = 'status' THEN
    SELECT jsonb_build_object('kind', 'ready', 'maxToken', greatest(state.max_token, max(token))) INTO reply
    FROM rollcall_lease WHERE namespace = state.namespace AND sweep_ms > state.sweep_ms;
  ELSIF kind NOT IN ('open', 'read') AND session.id IS NULL THEN
    reply := '{"kind": "noSession"}';
  ELSIF sent_on < session.connection THEN
    reply := '{"kind": "stale"}';
  ELSIF kind IN ('open', 'renew', 'close') OR sent_on > session.connection THEN
    DELETE FROM rollcall_lease_session WHERE ctid = (
      SELECT ctid FROM rollcall_lease_session
      WHERE id = session.id AND namespace = state.namespace
      ORDER BY expires_ms DESC LIMIT 1
    );
    IF kind = 'close' THEN
      reply := '{"kind": "closed"}';
      RETURN;
    END IF;
    IF kind IN ('open', 'renew') THEN
      session.expires_ms := state.now_ms + (settings -> 'ttlMs')::bigint;
      reply := jsonb_build_object(
        'kind', 'kept',
        'serverMs', state.now_ms,
        'maxToken', state.max_token,
        'waitMs', nullif(wait_ms, 0)
      );
    END IF;
    INSERT INTO rollcall_lease_session VALUES (state.namespace, session.expires_ms, request ->> 'session', sent_on);
  END IF;
END $$;

-- Replaces the stored state, and says how long calls may rely on it:
-- not in a guard period, and not once a session may expire.
CREATE OR REPLACE FUNCTION rollcall_lease_save_state(previous rollcall_lease_state, state rollcall_lease_state)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  state.valid_until_ms := state.now_ms;
  IF NOT state.needs_floor AND state.guard_until_ms <= state.now_ms THEN
    state.valid_until_ms := least(
      state.now_ms + ${STATE_AGE.maxMs},
      state.now_ms + (state.settings -> 'ttlMs')::bigint / ${STATE_AGE.perTtl},
      (SELECT min(expires_ms) FROM rollcall_lease_session WHERE namespace = state.namespace AND expires_ms > state.now_ms)
    );
  END IF;
  state.version := previous.version + 1;
  state.written_in := 'rollcall_lease_state'::regclass;
  state.written_by := (txid_current() % 4294967296)::text;
  DELETE FROM rollcall_lease_state WHERE namespace = previous.namespace AND version = previous.version;
  INSERT INTO rollcall_lease_state VALUES (state.*);

  -- After a crash, the settings show that the namespace was used, and how long its leases were.
  -- The rest may be a little old.
  IF state.settings IS NOT DISTINCT FROM previous.settings THEN
    SET LOCAL synchronous_commit = off;
  ELSIF current_setting('synchronous_commit') = 'off' THEN
    SET LOCAL synchronous_commit = on;
  END IF;
END $$;
`;
