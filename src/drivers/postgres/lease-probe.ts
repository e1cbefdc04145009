import { LeaseConnection } from "./lease-connection.ts";
import { findLeaseServer, refuseSecondServer } from "./lease-setup.ts";
import { checkPostgresLeases } from "./options.ts";
import { OwnPool } from "./own-pool.ts";
import { booleanOf, rowsOf, textOf } from "./rows.ts";
import { quoted, SCHEMA_FOR_NEW_TABLE } from "./schemas.ts";

export interface LeaseProbe {
  readonly version: string;
  /** The last two mean the tables of 0.10.0, which this user may or may not upgrade. */
  readonly tables: "used" | "unused" | "upgradable" | "outdated";
}

const STATEMENT_MS = 10_000;

/** The schema for new tables is missing only if this user may create it, or if it is `public`. */
const FACTS = `SELECT current_setting('server_version') AS version,
  current_setting('transaction_read_only')::boolean::text AS is_read_only,
  coalesce(has_schema_privilege(to_regnamespace(quote_ident(target)), 'CREATE'), target <> 'public')::text AS may_create
FROM (SELECT ${SCHEMA_FOR_NEW_TABLE} AS target) AS chosen`;

/** Looks for the default lease tables as a node would, without writing anything. @throws Error if a node could not use them */
export async function probeLeases(url: string, namespace: string): Promise<LeaseProbe> {
  const pool = new OwnPool(url);
  let connection: LeaseConnection | undefined;
  try {
    connection = new LeaseConnection(await pool.connect(), STATEMENT_MS, () => undefined);
    const [facts] = rowsOf(await connection.query(FACTS));
    if (booleanOf(facts, "is_read_only"))
      throw new Error("the connection is read-only. Let DATABASE_URL lead to the primary.");
    const tables = await probeTables(connection, namespace, booleanOf(facts, "may_create"));
    return { version: textOf(facts, "version"), tables };
  } finally {
    connection?.close();
    pool.end();
  }
}

async function probeTables(
  connection: LeaseConnection,
  namespace: string,
  mayCreate: boolean,
): Promise<LeaseProbe["tables"]> {
  const { table } = checkPostgresLeases("postgresLeases", {});
  const [found] = rowsOf(await connection.query(findLeaseServer(table)));
  if (found === undefined) {
    if (mayCreate) return "unused";
    throw new Error("this user may not create the tables. Run postgresLeasesSql() in a migration.");
  }
  const schema = textOf(found, "schema");
  if (!booleanOf(found, "is_usable"))
    throw new Error(
      `${schema}.${table.name} is off the search_path. Add its schema to this user's path, or run postgresLeasesSql() in this cluster's own schema.`,
    );
  refuseSecondServer(found, table.name);
  const states = quoted({ schema, name: `${table.name}_state` });
  const text = `SELECT FROM ${states} WHERE namespace = $1 AND settings IS NOT NULL LIMIT 1`;
  const isUsed = rowsOf(await connection.query(text, [namespace])).length > 0;
  if (booleanOf(found, "is_current")) return isUsed ? "used" : "unused";
  return booleanOf(found, "is_owner") ? "upgradable" : "outdated";
}
