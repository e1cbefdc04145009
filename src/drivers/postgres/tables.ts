import { realClock } from "../../kernel/time/real-clock.ts";

/** The table's schema version. Incremented for changes that older programs cannot handle. */
const VERSION = 1;
const COMMENT = "Objects of Rollcall, version ";
/** The advisory lock id, chosen to be unique: "rollcall" in ASCII. */
const LOCK = "8245928655518264428";

/** The columns of version 1, by which a table without its comment is recognized. */
const COLUMNS = [
  "type text",
  "key text",
  "shard integer",
  "token bigint",
  "turn bigint",
  "seq bigint",
  "version double precision",
  "alarm_ms double precision",
  "state bytea",
  "emptied_at timestamp with time zone",
];

/** Returns a query that yields one row if the table exists. */
export function describeTable(table: string): string {
  return `SELECT obj_description(c.oid, 'pg_class') AS comment, (to_regclass('${sequenceOf(table)}') IS NOT NULL)::text AS sequence,
  (ARRAY(SELECT attname::text || ' ' || format_type(atttypid, NULL) FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped)
    @> '{${COLUMNS.join(",")}}'::text[])::text AS fits
FROM pg_class AS c WHERE c.oid = to_regclass('${quoted(table)}')`;
}

/** @returns why the existing table cannot be used */
export function tableProblem(
  table: string,
  comment: string | undefined,
  hasColumns: boolean,
): string | undefined {
  if (comment?.startsWith(COMMENT) !== true)
    return hasColumns
      ? undefined
      : `The table ${table} exists, and was not made by postgresObjects(). Set another \`table\`.`;
  const version = comment.slice(COMMENT.length);
  if (version === `${VERSION}`) return undefined;
  return `The table ${table} has version ${version}, and this version of Rollcall knows ${VERSION}. Update Rollcall.`;
}

/** Runs statements under an advisory lock, because concurrent CREATE … IF NOT EXISTS statements from starting nodes would fail. */
export function transaction(...statements: readonly string[]): string {
  return [`SELECT pg_advisory_xact_lock(${LOCK})`, ...statements].join(";\n");
}

/**
 * Only nodes of earlier releases take their claim numbers from this sequence. It starts at a tenth of the time in microseconds:
 * above any number that a lost sequence issued, and below the claim numbers of this release.
 */
export function createSequence(table: string): string {
  return `CREATE SEQUENCE IF NOT EXISTS ${sequenceOf(table)} START ${Math.floor(realClock.now().wallMs) * 100}`;
}

export function commentOn(table: string): string {
  return `COMMENT ON TABLE ${quoted(table)} IS '${COMMENT}${VERSION}'`;
}

/**
 * Returns the SQL that creates the table. `emptied_at` is set only while a row has no state, and records since when. Saves that
 * change neither it nor the alarm update no index.
 */
export function createTables(table: string): string {
  const object = quoted(table);
  const plain = table.split(".").at(-1);
  const create = `CREATE TABLE IF NOT EXISTS ${object} (
  type text NOT NULL,
  key text NOT NULL,
  shard int NOT NULL,
  token bigint NOT NULL,
  turn bigint NOT NULL,
  seq bigint NOT NULL DEFAULT 0,
  version float8,
  alarm_ms float8,
  state bytea,
  emptied_at timestamptz,
  PRIMARY KEY (type, key)
) WITH (fillfactor = 80);
CREATE INDEX IF NOT EXISTS "${plain}_alarm" ON ${object} (type, shard, alarm_ms) WHERE alarm_ms IS NOT NULL;
CREATE INDEX IF NOT EXISTS "${plain}_empty" ON ${object} (emptied_at) WHERE emptied_at IS NOT NULL`;
  return transaction(createSequence(table), create, commentOn(table));
}

function sequenceOf(table: string): string {
  return quoted(`${table}_turn`);
}

export function quoted(name: string): string {
  return name
    .split(".")
    .map((part) => `"${part}"`)
    .join(".");
}
