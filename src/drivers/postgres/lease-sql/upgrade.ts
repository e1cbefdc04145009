/**
 * Converts the tables of 0.10.0 while nodes use them, and keeps their leases and grants. A call of the former procedure that
 * began earlier either ends before the tables are locked, or fails on the state's new columns.
 */
export const UPGRADE_TABLES = `
-- Calls wait behind this lock, so it must not wait for a dump. It outwaits only autovacuum, which yields after a second.
SET LOCAL lock_timeout = 1200;
LOCK rollcall_lease_state, rollcall_lease_session, rollcall_lease;
ALTER TABLE rollcall_lease SET UNLOGGED;
ALTER TABLE rollcall_lease_session SET UNLOGGED;
CREATE INDEX rollcall_lease_session_id ON rollcall_lease_session (id, expires_ms);
ALTER TABLE rollcall_lease_state ADD valid_until_ms bigint, ADD written_in oid, ADD written_by xid;

-- A namespace that was last used before a restart or a restore stays without its mark, and so gets a guard period.
WITH intact AS (
  UPDATE rollcall_lease_state AS state
  SET valid_until_ms = now_ms,
    written_in = tableoid,
    -- The id of this transaction or savepoint, which has just changed the table's row in the catalog.
    written_by = (SELECT class.xmin FROM pg_class AS class WHERE class.oid = state.tableoid)
  WHERE run = extract(epoch FROM pg_postmaster_start_time()) || ' ' || pg_typeof(NULL::rollcall_lease[])::oid
  RETURNING namespace
)
INSERT INTO rollcall_lease (key, version) SELECT namespace, 0 FROM intact;
ALTER TABLE rollcall_lease_state DROP run;
`;

/** Runs once the new routines exist. The nodes' user may have needed a grant for the former ones. */
export const REPLACE_ROUTINES = `
IF to_regprocedure(format('%I(text, jsonb, text[], jsonb)', table_name || '_execute')) IS NOT NULL THEN
  FOR statement IN
    SELECT format('GRANT EXECUTE ON ROUTINE %s TO %s', routine.oid::regprocedure, coalesce(quote_ident(rolname), 'PUBLIC'))
    FROM pg_proc AS former
    CROSS JOIN aclexplode(coalesce(former.proacl, acldefault('f', former.proowner))) AS allowed
    LEFT JOIN pg_roles ON pg_roles.oid = allowed.grantee
    JOIN pg_proc AS routine ON routine.pronamespace = former.pronamespace
      AND routine.xmin = (SELECT xmin FROM pg_proc WHERE oid = 'rollcall_lease_run_shared'::regproc)
      AND starts_with(routine.proname::text, table_name)
    WHERE former.proname = table_name || '_execute' AND former.pronamespace = quote_ident(target)::regnamespace
  LOOP
    EXECUTE statement;
  END LOOP;
  DROP PROCEDURE IF EXISTS rollcall_lease_call(int, text, text, jsonb, text[], jsonb, text);
  -- With their arguments, because a function of the program may have one of these names.
  DROP FUNCTION IF EXISTS
    rollcall_lease_execute(text, jsonb, text[], jsonb),
    rollcall_lease_save(rollcall_lease_state, rollcall_lease_state, rollcall_lease[], rollcall_lease[]),
    rollcall_lease_admit(jsonb, jsonb, rollcall_lease_state),
    rollcall_lease_advance(rollcall_lease_state, jsonb, text, bigint),
    rollcall_lease_unused_ms(),
    rollcall_lease_release(rollcall_lease, text, bigint, jsonb, bigint),
    rollcall_lease_store(rollcall_lease, text, bigint, jsonb, text),
    rollcall_lease_acquire(rollcall_lease, text, bigint, jsonb, bigint, jsonb, bigint),
    rollcall_lease_read(rollcall_lease, jsonb, bigint),
    rollcall_lease_drop_dead(rollcall_lease, text[]),
    rollcall_lease_reserve(rollcall_lease, bigint),
    rollcall_lease_enqueue(rollcall_lease, text, bigint, bigint),
    rollcall_lease_dequeue(rollcall_lease, int),
    rollcall_lease_place(rollcall_lease, text, bigint),
    rollcall_lease_waiter(rollcall_lease, int);
END IF;
`;
