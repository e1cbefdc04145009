import { CLOCK_MS, ofSession } from "./fragments.ts";

/** Executes any items of a request on the table of names. The caller has locked these names, or the whole namespace. */
export const NAME_FUNCTIONS = `
-- Loads the names of the items without a result, applies all rules in memory, and stores what has changed. So a long
-- queue is rewritten only once. "highest_token" is set by "confirm" and "attach", which may lower a name's own token.
CREATE OR REPLACE FUNCTION rollcall_lease_apply_rules(
  space text, floor bigint, sweep_at_ms bigint, keys text[], kind text, session text, items jsonb,
  INOUT results text[], OUT highest_token bigint
) LANGUAGE plpgsql AS $$
DECLARE
  -- One time serves all requests of a call. It may be a little early, which affects only the queue and the waiters' timers.
  now_ms bigint := floor(date_part('epoch', statement_timestamp()) * 1000);
  places int[] := array_positions(results, NULL);
  place int;
  stored rollcall_lease[];
  entries rollcall_lease[];
  entry rollcall_lease;
  slots int[] := '{}';
  slot int;
  sessions text[];
  live text[];
  expiries jsonb;
  item jsonb;
  done record;
BEGIN
  FOREACH place IN ARRAY places LOOP
    slot := items -> (place - 1) -> 'slot';
    CONTINUE WHEN slot = ANY (slots);
    SELECT * INTO entry FROM rollcall_lease WHERE key = keys[slot] ORDER BY version DESC LIMIT 1;
    IF NOT FOUND THEN
      entry := (keys[slot], 0, space, 0, NULL, NULL, NULL, NULL, '{}', '{}', '{}', '{}', NULL);
    END IF;
    slots := slots || slot;
    stored[slot] := entry;
    sessions := sessions || entry.queue_sessions || entry.holder;
  END LOOP;
  entries := stored;

  SELECT coalesce(array_agg(id), '{}'), jsonb_object_agg(id, expires_ms)
  INTO live, expiries
  FROM (SELECT DISTINCT unnest(sessions || session)) AS mentioned (wanted),
    LATERAL ${ofSession("id, expires_ms", "wanted")} AS newest;

  FOREACH place IN ARRAY places LOOP
    item := items -> (place - 1);
    slot := item -> 'slot';
    entry := rollcall_lease_remove_dead(entries[slot], live);
    IF kind = 'read' THEN
      results[place] := rollcall_lease_read_vote(entry, expiries, now_ms)::text;
      CONTINUE;
    ELSIF kind = 'acquire' THEN
      done := rollcall_lease_grant_vote(entry, session, item, floor, expiries, now_ms);
    ELSIF kind = 'release' THEN
      done := rollcall_lease_release_vote(entry, session, item, now_ms);
    ELSE
      done := rollcall_lease_store_vote(entry, session, item, kind);
      highest_token := greatest(highest_token, entry.token, (done.entry).token);
    END IF;
    entries[slot] := done.entry;
    results[place] := done.result::text;
  END LOOP;

  FOREACH slot IN ARRAY slots LOOP
    CONTINUE WHEN entries[slot] = stored[slot];
    entry := entries[slot];
    IF entry.version > 0 THEN
      DELETE FROM rollcall_lease WHERE key = entry.key AND version = entry.version;
    END IF;
    entry.version := greatest(entry.version + 1, ${CLOCK_MS} * 1000);
    entry.sweep_ms := sweep_at_ms;
    INSERT INTO rollcall_lease VALUES (entry.*);
  END LOOP;
END $$;
`;
