import { literal, OWN_SCHEMA, SCHEMA_FOR_NEW_TABLE, tablesNamed } from "../schemas.ts";
import { CREATION_LOCK, quoted, type Table } from "../tables.ts";
import { CALL_ROUTINES } from "./call.ts";
import { ITEMS_FUNCTION } from "./items.ts";
import { NAME_FUNCTIONS } from "./names.ts";
import { ONE_NAME_PROCEDURES } from "./one-name.ts";
import { QUEUE_FUNCTIONS } from "./queue.ts";
import { STATE_FUNCTIONS } from "./state.ts";
import { CREATE_TABLES } from "./tables.ts";
import { REPLACE_ROUTINES, UPGRADE_TABLES } from "./upgrade.ts";
import { VOTE_FUNCTIONS } from "./votes.ts";

const ROUTINES = [
  QUEUE_FUNCTIONS,
  VOTE_FUNCTIONS,
  NAME_FUNCTIONS,
  ITEMS_FUNCTION,
  STATE_FUNCTIONS,
  CALL_ROUTINES,
  ONE_NAME_PROCEDURES,
].join("");

/**
 * Returns the SQL that creates a lease server, with the rules of `LeaseStore`, or upgrades one.
 * `docs/internals/postgres-leases.md` explains it.
 *
 * It is one statement, so that it is atomic in any migration tool. It has no question mark, which Knex takes for a parameter.
 */
export function createLeaseServer({ name, schema }: Table): string {
  // No name may end a body, and none is long enough to contain the longer quotes.
  const padding = `${name}${schema}`.includes("$") ? "_".repeat(64) : "";
  const [outerQuote, innerQuote] = [`$install${padding}$`, `$${padding}$`];
  const withNames = (sql: string) =>
    sql
      .replaceAll("$$", () => innerQuote)
      .replaceAll(/(')?\brollcall_lease(\w*)\1/g, (_, isLiteral, suffix) => {
        const identifier = quoted({ schema: undefined, name: name + suffix });
        return isLiteral ? literal(identifier) : identifier;
      });
  return `DO ${outerQuote}
DECLARE
  table_name text := ${literal(name)};
  target text := ${schema === undefined ? "NULL" : literal(schema)};
  former_path text := current_setting('search_path');
  former_timeout text := current_setting('lock_timeout');
  statement text;
BEGIN
PERFORM ${CREATION_LOCK};

-- Existing tables stay where they are.
IF target IS NULL THEN
  SELECT schema INTO target FROM (${tablesNamed("table_name")}) AS found WHERE is_default;
END IF;
target := coalesce(target, ${SCHEMA_FOR_NEW_TABLE});
IF target = '${OWN_SCHEMA}' AND to_regnamespace('${OWN_SCHEMA}') IS NULL THEN
  CREATE SCHEMA ${OWN_SCHEMA};
END IF;
PERFORM set_config('search_path', quote_ident(target), true);
${withNames(`
IF to_regclass('rollcall_lease') IS NULL THEN
${CREATE_TABLES}
ELSIF NOT EXISTS (
  SELECT FROM pg_attribute WHERE attrelid = to_regclass('rollcall_lease_state') AND attname = 'valid_until_ms'
) THEN
${UPGRADE_TABLES}
END IF;
${ROUTINES}${REPLACE_ROUTINES}`)}
PERFORM set_config('search_path', former_path, true);
PERFORM set_config('lock_timeout', former_timeout, true);
END ${outerQuote};
`;
}
