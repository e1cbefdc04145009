import { namespaceOf } from "../../clients/default-namespace.ts";
import { withoutHostName } from "../../clients/options.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import type { Environment } from "../environment.ts";
import { openLeases } from "../leases.ts";
import { type LeaseReport, leaseFinding, ok, skipped } from "./finding.ts";

const TIMEOUTS = { connectionTimeoutMillis: 10_000, query_timeout: 10_000 };
const REMEDY = "Check DATABASE_URL, the server and the network. See docs/postgres.md.";
/** `states` has a schema only if the table is off the `search_path`. Nodes then accept only `public`. */
const FACTS = `SELECT current_setting('server_version') AS version, current_setting('transaction_read_only')::boolean AS "isReadOnly",
  has_schema_privilege(current_schema(), 'CREATE') AS "mayCreate", (SELECT oid::regclass::text FROM pg_class
    WHERE relname = 'rollcall_lease_state' ORDER BY pg_table_is_visible(oid) DESC, oid LIMIT 1) AS states`;

/** Checks PostgreSQL, if leases are to be stored there, without writing anything. */
export async function checkPostgres(environment: Environment): Promise<LeaseReport> {
  const { cluster, leaseNamespace, postgres } = environment;
  if (postgres === undefined) return { findings: [], isUsed: false };
  try {
    // This reports a missing package or an unsuitable option, and does not connect.
    await openLeases(environment, true);
    return await probe(postgres, leaseNamespace ?? namespaceOf(cluster));
  } catch (error) {
    // A host with several addresses gives an error without a message.
    const cause = messageOf(withoutHostName(error instanceof AggregateError ? error.errors[0] : error));
    return { findings: [leaseFinding("fail", `Cannot use PostgreSQL: ${cause}`, REMEDY)], isUsed: false };
  }
}

async function probe(connectionString: string, namespace: string): Promise<LeaseReport> {
  const { default: pg } = await import("pg");
  const client = new pg.Client({ connectionString, ...TIMEOUTS }).on("error", () => undefined);
  try {
    await client.connect();
    const { isReadOnly, mayCreate, states, version } = (await client.query(FACTS)).rows[0];
    if (isReadOnly) throw new Error("the connection is read-only. Let DATABASE_URL lead to the primary.");
    if (states === null && !mayCreate)
      throw new Error("this user may not create the tables. Run postgresLeasesSql() in a migration.");
    if (/^(?!public\.).*\./.test(states ?? ""))
      throw new Error(
        `${states} is off the search_path. Add its schema to this user's path, or run postgresLeasesSql() in this cluster's own schema.`,
      );
    const used = `SELECT FROM ${states} WHERE namespace = $1 AND settings IS NOT NULL LIMIT 1`;
    const isUsed = states !== null && (await client.query(used, [namespace])).rowCount === 1;
    const untested = skipped("leases", "The leases were not tested, because no node has used them yet.");
    const findings = [ok("leases", `PostgreSQL has version ${version}.`), ...(isUsed ? [] : [untested])];
    return { findings, isUsed };
  } finally {
    await client.end();
  }
}
