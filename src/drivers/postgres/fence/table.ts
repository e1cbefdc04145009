import { codeOf } from "../errors.ts";
import { migration } from "../migration.ts";
import { rowsOf, textOf } from "../rows.ts";
import { candidatesOf, quoted, type Table } from "../schemas.ts";
import { identifierForKnex, SECOND_TABLE } from "../tables.ts";
import type { BorrowedClient } from "./borrowed-client.ts";

/**
 * Returns the SQL that creates the table. It has a row for each strict name, with the highest token so far. `holder` is the key
 * of the advisory lock that the transactions of that token hold. Names are bytes, because text can hold no NUL.
 */
export function createFenceTable(table: Table): string {
  const body = `
IF to_regclass(quote_ident(table_name)) IS NULL THEN
  CREATE TABLE ${identifierForKnex(table.name)} (
    namespace bytea NOT NULL,
    scope bytea NOT NULL,
    name bytea NOT NULL,
    token bigint NOT NULL,
    holder bigint NOT NULL,
    claimed_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (namespace, scope, name)
  ) WITH (fillfactor = 80);
END IF;
`;
  return migration(table, body);
}

/**
 * Finds the table, or creates it. One off the `search_path` counts too: holders whose paths differ must share one table.
 *
 * @returns its name with its schema, as written in SQL
 */
export async function openFenceTable(client: BorrowedClient, table: Table): Promise<string> {
  const candidates = candidatesOf(table);
  const find = async () => rowsOf(await client.query(candidates))[0];
  let found = await find();
  if (found === undefined) {
    // The subquery fails, and undoes the creation, if another process has meanwhile chosen another schema.
    const create = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = 0;
${createFenceTable(table)}SELECT (SELECT 1 FROM (${candidates}) AS found)`;
    await client.query(create).catch((error: unknown) => {
      if (codeOf(error) !== SECOND_TABLE) throw error;
    });
    found = await find();
  }
  return quoted({ name: table.name, schema: textOf(found, "schema") });
}
