import { dollarQuote, markPlacement, migration } from "../migration.ts";
import { literal, quoted, type Table } from "../schemas.ts";
import { CALL_ROUTINES } from "./call.ts";
import { ITEMS_FUNCTION } from "./items.ts";
import { NAME_FUNCTIONS } from "./names.ts";
import { TAKE_ONE_PROCEDURE } from "./one-name.ts";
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
  TAKE_ONE_PROCEDURE,
].join("");

/**
 * Returns the SQL that creates a lease server, with the rules of `LeaseStore`, or upgrades one.
 * `docs/internals/postgres-leases.md` explains it.
 *
 * It has no question mark, which Knex takes for a parameter.
 */
export function createLeaseServer(table: Table): string {
  const withNames = (sql: string) =>
    sql
      .replaceAll("$$", () => dollarQuote(table, ""))
      .replaceAll(/(')?\brollcall_lease(\w*)\1/g, (_, isLiteral, suffix) => {
        const identifier = quoted({ schema: undefined, name: table.name + suffix });
        return isLiteral ? literal(identifier) : identifier;
      });
  const body = withNames(`
IF to_regclass('rollcall_lease') IS NULL THEN
${CREATE_TABLES}${markPlacement(table, "rollcall_lease.key")}
ELSIF NOT EXISTS (
  SELECT FROM pg_attribute WHERE attrelid = to_regclass('rollcall_lease_state') AND attname = 'valid_until_ms'
) THEN
${UPGRADE_TABLES}
END IF;
${ROUTINES}${REPLACE_ROUTINES}`);
  return migration(table, body);
}
