import { messageOf } from "../../kernel/errors/errors.ts";
import type { LeaseConnection } from "./lease-connection.ts";
import { createLeaseServer } from "./lease-sql/install.ts";
import { booleanOf, rowsOf, textOf } from "./rows.ts";
import { candidatesOf, literal, OWN_SCHEMA, PLACED_BY_DEFAULT, type Table } from "./schemas.ts";

/** Where a lease server's tables are. */
export interface LeaseTables {
  readonly schema: string;
  /** Set while they are those of 0.10.0, which have only the procedure `_call`. It says why they could not be upgraded. */
  readonly notUpgraded?: string;
}

/** Creating and upgrading the tables may have to wait for other nodes that try the same. */
const INSTALL_MS = 30_000;

/** Returns a query for the best of the lease servers that `table` may mean. It yields no row if there is none. */
export function findLeaseServer(table: Table): string {
  const hasRoutine = (suffix: string) => `EXISTS (
    SELECT FROM pg_proc WHERE pronamespace = class.relnamespace AND proname = ${literal(table.name + suffix)}
  )`;
  return `WITH found AS (SELECT *, row_number() OVER () AS rank FROM (${candidatesOf(table)}) AS ordered)
SELECT schema, is_usable::text, ${hasRoutine("_take_one")}::text AS is_current,
  pg_has_role(relowner, 'USAGE')::text AS is_owner,
  (schema = 'public' AND EXISTS (
    SELECT FROM found AS own WHERE own.schema = '${OWN_SCHEMA}' AND col_description(own.oid, 1) = '${PLACED_BY_DEFAULT}'
  ))::text AS hides_own
FROM found
JOIN pg_class AS class USING (oid)
WHERE ${hasRoutine("_call")}
ORDER BY rank LIMIT 1`;
}

/**
 * The migration or a backup of 0.10.0 may have put tables into `public`, while nodes use those in Rollcall's schema.
 *
 * @param found a row of `findLeaseServer`
 * @throws Error if so
 */
export function refuseSecondServer(found: unknown, name: string): void {
  if (!booleanOf(found, "hides_own")) return;
  throw new Error(
    `the table ${name} is in both the schemas ${OWN_SCHEMA} and public, so a lock could have two holders. Drop the one that no node uses, with CASCADE, or name the schema in \`table\``,
  );
}

/** Finds the tables, and creates or upgrades them if necessary. @throws Error if they cannot be used */
export async function openLeaseTables(connection: LeaseConnection, table: Table): Promise<LeaseTables> {
  const find = async () => rowsOf(await connection.query(findLeaseServer(table)))[0];
  let found = await find();
  if (found === undefined) {
    // The subquery fails, and undoes the creation, if another node has meanwhile chosen another schema.
    await install(
      connection,
      `${createLeaseServer(table)}SELECT (SELECT 1 FROM (${candidatesOf(table)}) AS found)`,
    );
    found = await find();
  }
  const schema = textOf(found, "schema");
  // Nodes whose paths differ must not each get a lease server of their own.
  if (!booleanOf(found, "is_usable"))
    throw new Error(
      `the table ${table.name} is in the schema ${schema}, off the search_path. Add that schema to the path, name it in \`table\`, or run postgresLeasesSql() in this cluster's own schema`,
    );
  refuseSecondServer(found, table.name);
  if (booleanOf(found, "is_current")) return { schema };
  if (!booleanOf(found, "is_owner")) return { schema, notUpgraded: "this user does not own them" };
  try {
    await install(connection, createLeaseServer({ name: table.name, schema }));
    return { schema };
  } catch (error) {
    return { schema, notUpgraded: messageOf(error) };
  }
}

async function install(connection: LeaseConnection, sql: string): Promise<void> {
  const { timeoutMs } = connection;
  connection.timeoutMs = INSTALL_MS;
  try {
    const text = `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = 0;\n${sql}`;
    await connection.query(text);
  } finally {
    connection.timeoutMs = timeoutMs;
  }
}
