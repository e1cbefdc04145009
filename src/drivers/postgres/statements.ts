import { createHash } from "node:crypto";
import { SHARDS } from "../../features/objects/shards.ts";
import { COMMIT_SYNCHRONOUSLY } from "./migration.ts";

/**
 * An always-true condition that sets a 50 ms lock timeout, so that a statement blocked by a locked row soon frees its connection.
 */
const BRIEF_LOCK_WAIT = "(SELECT set_config('lock_timeout', '50', true)) IS NOT NULL";

/** An always-true condition for each write. A setting of the session would not follow its statements through a pooler. */
const DURABLE = `(SELECT ${COMMIT_SYNCHRONOUSLY}) IS NOT NULL`;

/**
 * Claim numbers (`turn`) are the server's time in microseconds. A counter would repeat after a restore, or a failover to a
 * lagging replica. If the row's number is not in the past, the next is higher by a random step, which another server is unlikely
 * to repeat.
 */
const NOW = "(extract(epoch FROM clock_timestamp()) * 1000000)::bigint";
const NEXT_TURN = `CASE WHEN o.turn < excluded.turn THEN excluded.turn ELSE o.turn + 1 + (random() * 100000)::bigint END`;

export type Statements = ReturnType<typeof statementsFor>;

/** Names the statements that are worth preparing. A name follows from the text, because stores may share a pool. */
export function preparedNames({ claim, save, saveOne }: Statements): Partial<Statements> {
  const nameOf = (text: string) => `rollcall_${createHash("sha256").update(text).digest("hex").slice(0, 16)}`;
  return { claim: nameOf(claim), save: nameOf(save), saveOne: nameOf(saveOne) };
}

/** @param object the table's name, quoted */
export function statementsFor(object: string) {
  const accepts = "o.type = s.type AND o.key = s.key AND o.turn = s.turn AND o.seq <= s.seq";
  const update = `UPDATE ${object} AS o SET seq = s.seq, version = s.version, alarm_ms = s.alarm_ms,
  state = substr($9::bytea, s.start, s.length), emptied_at = CASE WHEN s.length IS NULL THEN now() END`;
  const saves = `unnest($1::text[], $2::text[], $3::bigint[], $4::bigint[], $5::float8[], $6::float8[], $7::int[], $8::int[])
  WITH ORDINALITY AS s (type, key, turn, seq, version, alarm_ms, start, length, place)`;
  return {
    // Atomic: the row stays locked from the token comparison until its record is returned.
    claim: `INSERT INTO ${object} AS o (type, key, shard, token, turn, emptied_at)
SELECT $1::text, $2::text, $3::int, coalesce($4::bigint, 0), ${NOW}, now()
WHERE ${BRIEF_LOCK_WAIT} AND ${DURABLE}
ON CONFLICT (type, key) DO UPDATE SET shard = excluded.shard, token = greatest(o.token, excluded.token),
  turn = ${NEXT_TURN},
  seq = 0, emptied_at = CASE WHEN o.emptied_at IS NOT NULL THEN now() END
WHERE $4::bigint IS NULL OR o.token <= $4::bigint
RETURNING turn::text, version::text, alarm_ms::text AS alarm,
  encode(state, 'base64') AS state, octet_length(state)::text AS length`,
    token: `SELECT token::text FROM ${object} WHERE type = $1 AND key = $2`,
    save: `${update} FROM ${saves} WHERE ${accepts} AND ${BRIEF_LOCK_WAIT} AND ${DURABLE} RETURNING s.place::text`,
    // The server plans and runs this in half the time that it takes for a batch of one.
    saveOne: `UPDATE ${object} SET seq = $4::bigint, version = $5::float8, alarm_ms = $6::float8, state = $7::bytea,
  emptied_at = CASE WHEN $7::bytea IS NULL THEN now() END
WHERE type = $1::text AND key = $2::text AND turn = $3::bigint AND seq <= $4::bigint AND ${BRIEF_LOCK_WAIT} AND ${DURABLE}
RETURNING '1' AS place`,
    // Slower, so it is only used once a row was found locked.
    saveUnlocked: `${update} FROM (SELECT s.* FROM ${saves}
  JOIN ${object} AS l ON l.type = s.type AND l.key = s.key FOR NO KEY UPDATE OF l SKIP LOCKED) AS s
WHERE ${accepts} AND ${DURABLE} RETURNING s.place::text`,
    // Checks whether saves that updated no row were only skipped because of a lock.
    acceptable: `SELECT (EXISTS (SELECT FROM ${object} AS o WHERE ${accepts}))::text AS acceptable
FROM unnest($1::text[], $2::text[], $3::bigint[], $4::bigint[]) WITH ORDINALITY AS s (type, key, turn, seq, place)
ORDER BY s.place`,
    due: `SELECT key, alarm_ms::text AS alarm FROM ${object}
WHERE type = $1 AND shard = $2 AND alarm_ms < $3 ORDER BY alarm_ms LIMIT $4`,
    // One index lookup per shard, however many alarms there are.
    dueShards: `SELECT s.shard::text FROM generate_series(0, ${SHARDS - 1}) AS s (shard)
WHERE (
  SELECT min(alarm_ms) FROM ${object} AS o WHERE o.type = $1 AND o.shard = s.shard AND o.alarm_ms IS NOT NULL
) < $2`,
    read: `SELECT version::text, alarm_ms::text AS alarm,
  encode(state, 'base64') AS state, octet_length(state)::text AS length
FROM ${object} WHERE type = $1 AND key = $2`,
    // Walks the primary key. In most collations a prefix is no range of it, so rows are filtered, and the last one is the cursor.
    // The subquery hides the limit. Otherwise the planner sorts all rows for each page until an imported table has statistics.
    list: `SELECT key, matches::text, place::text FROM (SELECT key, row_number() OVER (ORDER BY key) AS place,
    state IS NOT NULL AND (starts_with(key, $3) OR starts_with(key, $4)) AS matches
  FROM ${object} WHERE type = $1 AND key > $2 ORDER BY key LIMIT (SELECT $5::bigint)) AS s
WHERE s.matches OR s.place = $5::bigint ORDER BY key LIMIT $6`,
    // Claim numbers follow the clock, so deleting a row cannot cause one to be reused.
    clean: `DELETE FROM ${object} WHERE (type, key) IN (SELECT type, key FROM ${object}
  WHERE emptied_at < now() - interval '1 day' LIMIT $1 FOR UPDATE SKIP LOCKED) AND ${DURABLE}`,
  };
}
