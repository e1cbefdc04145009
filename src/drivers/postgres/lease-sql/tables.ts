/**
 * The tables of a lease server. Writing an unlogged table waits for no disk and no replica. PostgreSQL keeps its rows through a
 * clean restart, and empties it after a crash and on a standby.
 *
 * An old snapshot, such as a dump's, keeps every version of a row in the indexes. So a row that is rewritten keeps getting higher
 * keys, and each search starts at the highest key or covers only a short range.
 */
export const CREATE_TABLES = `
-- One row for each name. The row whose key is the namespace alone shows that the table has not been emptied.
CREATE UNLOGGED TABLE rollcall_lease (
  key text COLLATE "C",
  version bigint,
  namespace text COLLATE "C",
  sweep_ms bigint,
  holder text,
  claim bigint,
  token bigint,
  value text,
  queue_sessions text[],
  queue_owners int[],
  queue_claims bigint[],
  queue_tickets bigint[],
  reserved_until_ms bigint,
  PRIMARY KEY (key, version)
);
CREATE INDEX rollcall_lease_sweep ON rollcall_lease (namespace, sweep_ms);

-- One row for each live session.
CREATE UNLOGGED TABLE rollcall_lease_session (
  namespace text COLLATE "C",
  expires_ms bigint,
  id text COLLATE "C",
  connection bigint,
  PRIMARY KEY (namespace, expires_ms, id)
);
CREATE INDEX rollcall_lease_session_id ON rollcall_lease_session (id, expires_ms);

-- One row for each namespace. It is logged, so that a crash can be told from a first start.
CREATE TABLE rollcall_lease_state (
  namespace text COLLATE "C",
  version bigint,
  settings jsonb,
  now_ms bigint,
  sweep_ms bigint,
  max_token bigint,
  needs_floor boolean,
  guard_from_ms bigint,
  guard_until_ms bigint,
  unrenewed text[],
  valid_until_ms bigint,
  written_in oid,
  written_by xid,
  PRIMARY KEY (namespace, version)
);
`;
