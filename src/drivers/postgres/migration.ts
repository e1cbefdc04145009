import {
  literal,
  OWN_SCHEMA,
  PLACED_BY_DEFAULT,
  SCHEMA_FOR_NEW_TABLE,
  type Table,
  tablesNamed,
} from "./schemas.ts";

/** Makes nodes that start together create their tables one after the other. Its id is "rollcall" in ASCII. */
const CREATION_LOCK = "pg_advisory_xact_lock(8245928655518264428)";

/** SQL that makes this transaction's commit wait for the disk. It keeps any setting that already does, such as `remote_apply`. */
export const COMMIT_SYNCHRONOUSLY =
  "set_config('synchronous_commit', replace(current_setting('synchronous_commit'), 'off', 'on'), true)";

/** Returns a dollar quote that the table's names cannot end. None is long enough to contain the padded one. */
export function dollarQuote({ name, schema }: Table, tag: string): string {
  return `$${tag}${`${name}${schema}`.includes("$") ? "_".repeat(64) : ""}$`;
}

/** Returns the part of a `migration` that marks a new table with `PLACED_BY_DEFAULT`, if that is true. */
export function markPlacement(table: Table, firstColumn: string): string {
  if (table.schema !== undefined) return "";
  return `
  IF target = '${OWN_SCHEMA}' THEN
    COMMENT ON COLUMN ${firstColumn} IS '${PLACED_BY_DEFAULT}';
  END IF;`;
}

/**
 * Returns SQL that runs `body` with only the table's schema on the `search_path`. It is one statement, so that it is atomic in any
 * migration tool.
 *
 * @param body PL/pgSQL. It may read `table_name` and `target`, which is the schema, use the variable `statement`, and set `lock_timeout`
 */
export function migration(table: Table, body: string): string {
  const quote = dollarQuote(table, "install");
  return `DO ${quote}
DECLARE
  table_name text := ${literal(table.name)};
  target text := ${table.schema === undefined ? "NULL" : literal(table.schema)};
  former_path text := current_setting('search_path');
  former_timeout text := current_setting('lock_timeout');
  statement text;
BEGIN
PERFORM ${CREATION_LOCK};
PERFORM ${COMMIT_SYNCHRONOUSLY};

-- Existing tables stay where they are.
IF target IS NULL THEN
  SELECT schema INTO target FROM (${tablesNamed("table_name")}) AS found WHERE is_default;
END IF;
target := coalesce(target, ${SCHEMA_FOR_NEW_TABLE});
IF target = '${OWN_SCHEMA}' AND NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = target) THEN
  CREATE SCHEMA IF NOT EXISTS ${OWN_SCHEMA};
END IF;
IF NOT has_schema_privilege(target, 'USAGE') THEN
  RAISE insufficient_privilege USING MESSAGE = 'permission denied for schema ' || target;
END IF;
PERFORM set_config('search_path', quote_ident(target), true);
${body}
PERFORM set_config('search_path', former_path, true);
PERFORM set_config('lock_timeout', former_timeout, true);
END ${quote};
`;
}
