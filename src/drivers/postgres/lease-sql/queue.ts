import { RESERVATION_MS, WAITERS_PER_NAME } from "../../../lease/limits.ts";

/** The waiters for one name. These functions change an `entry`, the copy of the name's row, and read no table. */
export const QUEUE_FUNCTIONS = `
-- The session of the waiter at a place. A waiter stores only its index, because a long array of texts is slow to change.
CREATE OR REPLACE FUNCTION rollcall_lease_waiter_at(entry rollcall_lease, place int)
RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT entry.queue_sessions[entry.queue_owners[place]]
$$;

-- A waiter's place in the queue, from 1, or NULL.
CREATE OR REPLACE FUNCTION rollcall_lease_find_waiter(entry rollcall_lease, session text, claim bigint)
RETURNS int LANGUAGE plpgsql AS $$
DECLARE
  place int;
BEGIN
  FOREACH place IN ARRAY array_positions(entry.queue_claims, claim) LOOP
    IF rollcall_lease_waiter_at(entry, place) = session THEN
      RETURN place;
    END IF;
  END LOOP;
  RETURN NULL;
END $$;

-- Removes the waiter at a place. A reservation belongs to the first waiter, and goes with it.
CREATE OR REPLACE FUNCTION rollcall_lease_remove_waiter(INOUT entry rollcall_lease, place int)
LANGUAGE plpgsql AS $$
BEGIN
  IF place IS NULL THEN
    RETURN;
  END IF;
  entry.queue_owners := entry.queue_owners[: place - 1] || entry.queue_owners[place + 1 :];
  entry.queue_claims := entry.queue_claims[: place - 1] || entry.queue_claims[place + 1 :];
  entry.queue_tickets := entry.queue_tickets[: place - 1] || entry.queue_tickets[place + 1 :];
  IF place = 1 THEN
    entry.reserved_until_ms := NULL;
  END IF;
  IF entry.queue_owners = '{}' THEN
    entry.queue_sessions := '{}';
  END IF;
END $$;

-- Adds a waiter, or raises its ticket. The order is by ticket, session and claim.
CREATE OR REPLACE FUNCTION rollcall_lease_add_waiter(
  INOUT entry rollcall_lease, session text, claim bigint, ticket bigint
) LANGUAGE plpgsql AS $$
DECLARE
  place int := rollcall_lease_find_waiter(entry, session, claim);
  ahead int := cardinality(entry.queue_tickets);
  owner int;
BEGIN
  IF ticket <= entry.queue_tickets[place] OR (place IS NULL AND ahead >= ${WAITERS_PER_NAME}) THEN
    RETURN;
  END IF;
  IF ticket = 0 THEN
    ticket := coalesce(entry.queue_tickets[ahead], 0) + 1;
  ELSE
    entry := rollcall_lease_remove_waiter(entry, place);
    ahead := width_bucket(ticket, entry.queue_tickets);
    WHILE entry.queue_tickets[ahead] = ticket
      AND (rollcall_lease_waiter_at(entry, ahead) COLLATE "C", entry.queue_claims[ahead]) > (session, claim)
    LOOP
      ahead := ahead - 1;
    END LOOP;
  END IF;
  IF session <> ALL (entry.queue_sessions) THEN
    entry.queue_sessions := entry.queue_sessions || session;
  END IF;
  owner := array_position(entry.queue_sessions, session);
  entry.queue_owners := entry.queue_owners[: ahead] || ARRAY[owner] || entry.queue_owners[ahead + 1 :];
  entry.queue_claims := entry.queue_claims[: ahead] || ARRAY[claim] || entry.queue_claims[ahead + 1 :];
  entry.queue_tickets := entry.queue_tickets[: ahead] || ARRAY[ticket] || entry.queue_tickets[ahead + 1 :];
  IF ahead = 0 THEN
    entry.reserved_until_ms := NULL;
  END IF;
END $$;

-- Reserves a free name for the first waiter. One that has missed its turn leaves, with those of its session right behind it.
CREATE OR REPLACE FUNCTION rollcall_lease_reserve_turn(INOUT entry rollcall_lease, now_ms bigint)
LANGUAGE plpgsql AS $$
DECLARE
  late_owner int := CASE WHEN entry.reserved_until_ms <= now_ms THEN entry.queue_owners[1] END;
BEGIN
  WHILE entry.queue_owners[1] = late_owner LOOP
    entry := rollcall_lease_remove_waiter(entry, 1);
  END LOOP;
  IF entry.queue_sessions <> '{}' THEN
    entry.reserved_until_ms := least(entry.reserved_until_ms, now_ms + ${RESERVATION_MS});
  END IF;
END $$;

-- Removes the vote and the waiters of sessions that have ended.
CREATE OR REPLACE FUNCTION rollcall_lease_remove_dead(INOUT entry rollcall_lease, live text[])
LANGUAGE plpgsql AS $$
BEGIN
  IF entry.holder <> ALL (live) THEN
    entry.holder := NULL;
  END IF;
  IF entry.queue_sessions <@ live THEN
    RETURN;
  END IF;
  IF rollcall_lease_waiter_at(entry, 1) <> ALL (live) THEN
    entry.reserved_until_ms := NULL;
  END IF;
  SELECT
    coalesce(array_agg(array_position(live, entry.queue_sessions[owner])), '{}'),
    coalesce(array_agg(claim), '{}'),
    coalesce(array_agg(ticket), '{}')
  INTO entry.queue_owners, entry.queue_claims, entry.queue_tickets
  FROM unnest(entry.queue_owners, entry.queue_claims, entry.queue_tickets) AS waiter (owner, claim, ticket)
  WHERE entry.queue_sessions[owner] = ANY (live);
  entry.queue_sessions := CASE WHEN entry.queue_owners = '{}' THEN '{}' ELSE live END;
END $$;
`;
