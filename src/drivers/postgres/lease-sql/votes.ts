import { MAX_TOKEN } from "../../../lease/limits.ts";

/**
 * The rules for one item of a request. These functions change an `entry`, the copy of the name's row, and read no table. A free
 * name keeps its last token, which the next must exceed.
 */
export const VOTE_FUNCTIONS = `
-- Describes the vote for a name. "expiries" has the end of each live session.
CREATE OR REPLACE FUNCTION rollcall_lease_read_vote(entry rollcall_lease, expiries jsonb, now_ms bigint)
RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
  IF entry.holder IS NULL THEN
    RETURN '{"kind": "none"}';
  END IF;
  RETURN jsonb_build_object(
    'kind', 'vote',
    'leftMs', (expiries -> entry.holder)::bigint - now_ms,
    'vote', jsonb_build_object('session', entry.holder, 'claim', entry.claim, 'token', entry.token, 'value', entry.value)
  );
END $$;

-- Grants the vote if it is free and not reserved for another waiter. Queues the caller if the item has a ticket.
CREATE OR REPLACE FUNCTION rollcall_lease_grant_vote(
  INOUT entry rollcall_lease, session text, item jsonb, floor bigint, expiries jsonb, now_ms bigint, OUT result jsonb
) LANGUAGE plpgsql AS $$
DECLARE
  claim bigint := item -> 'claim';
  token bigint := greatest((item -> 'proposal')::bigint, entry.token + 1, floor + 1);
  is_holder boolean := (entry.holder, entry.claim) IS NOT DISTINCT FROM (session, claim);
  place int;
BEGIN
  IF item -> 'ticket' IS NOT NULL AND NOT is_holder THEN
    entry := rollcall_lease_add_waiter(entry, session, claim, (item -> 'ticket')::bigint);
  END IF;

  -- The first waiter is served even if its reservation has run out. Otherwise, one that has missed its turn leaves now.
  IF entry.holder IS NULL AND (rollcall_lease_waiter_at(entry, 1), entry.queue_claims[1]) <> (session, claim) THEN
    entry := rollcall_lease_reserve_turn(entry, now_ms);
    IF (rollcall_lease_waiter_at(entry, 1), entry.queue_claims[1]) <> (session, claim) THEN
      result := jsonb_build_object(
        'kind', 'reserved',
        'next', rollcall_lease_waiter_at(entry, 1),
        'leftMs', entry.reserved_until_ms - now_ms
      );
    END IF;
  ELSIF entry.holder IS NOT NULL AND NOT is_holder THEN
    result := rollcall_lease_read_vote(entry, expiries, now_ms) || '{"kind": "held"}';
  END IF;

  IF result IS NOT NULL THEN
    place := rollcall_lease_find_waiter(entry, session, claim);
    result := result || jsonb_build_object(
      'ticket', entry.queue_tickets[place],
      'ahead', coalesce(place - 1, cardinality(entry.queue_tickets))
    );
  ELSIF token > ${MAX_TOKEN} THEN
    result := '{"kind": "exhausted"}';
  ELSE
    entry.holder := session;
    entry.claim := claim;
    entry.token := token;
    entry.value := item ->> 'value';
    result := jsonb_build_object('kind', 'granted', 'token', token);
  END IF;
END $$;

-- Stores a given token: "confirm" in the claim's own vote, and "attach" also in a free one.
CREATE OR REPLACE FUNCTION rollcall_lease_store_vote(
  INOUT entry rollcall_lease, session text, item jsonb, kind text, OUT result jsonb
) LANGUAGE plpgsql AS $$
DECLARE
  claim bigint := item -> 'claim';
  is_holder boolean := (entry.holder, entry.claim) IS NOT DISTINCT FROM (session, claim);
BEGIN
  IF kind = 'attach' AND (is_holder OR entry.holder IS NULL) THEN
    entry.holder := session;
    entry.claim := claim;
    entry.token := item -> 'token';
    entry.value := item ->> 'value';
    result := '{"kind": "stored"}';
  ELSIF is_holder THEN
    entry.token := greatest(entry.token, (item -> 'token')::bigint);
    result := '{"kind": "stored"}';
  ELSE
    result := '{"kind": "lost"}';
  END IF;
END $$;

-- Ends the claim's vote, and names the next waiter if the name is free.
CREATE OR REPLACE FUNCTION rollcall_lease_release_vote(
  INOUT entry rollcall_lease, session text, item jsonb, now_ms bigint, OUT result jsonb
) LANGUAGE plpgsql AS $$
DECLARE
  claim bigint := item -> 'claim';
BEGIN
  IF (entry.holder, entry.claim) = (session, claim) THEN
    entry.holder := NULL;
    entry.value := NULL;
  END IF;
  IF item -> 'leave' = 'true' THEN
    entry := rollcall_lease_remove_waiter(entry, rollcall_lease_find_waiter(entry, session, claim));
  END IF;
  IF entry.holder IS NULL THEN
    entry := rollcall_lease_reserve_turn(entry, now_ms);
    result := jsonb_build_object('next', rollcall_lease_waiter_at(entry, 1));
  ELSE
    result := '{"next": null}';
  END IF;
END $$;
`;
