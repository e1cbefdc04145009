import { namespaceOf } from "../../clients/default-namespace.ts";
import { explainLeaseFailure } from "../../drivers/postgres/errors.ts";
import type { Environment } from "../environment.ts";
import { openLeases } from "../leases.ts";
import { type Finding, type LeaseReport, leaseFinding, ok, skipped, warn } from "./finding.ts";

const REMEDY = "Check DATABASE_URL, the server and the network. See docs/postgres.md.";

/** Checks PostgreSQL, if leases are to be stored there, without writing anything. */
export async function checkPostgres(environment: Environment): Promise<LeaseReport> {
  const { cluster, leaseNamespace, postgres } = environment;
  if (postgres === undefined) return { findings: [], isUsed: false };
  try {
    // This reports a missing package or an unsuitable option, and does not connect.
    await openLeases(environment, true);
    // Imported lazily, because it needs the package `pg`.
    const { probeLeases } = await import("../../drivers/postgres/lease-probe.ts");
    const { tables, version } = await probeLeases(postgres, leaseNamespace ?? namespaceOf(cluster));
    const findings = [ok("leases", `PostgreSQL has version ${version}.`), ...TABLE_FINDINGS[tables]];
    return { findings, isUsed: tables === "used" };
  } catch (error) {
    const message = `Cannot use PostgreSQL: ${explainLeaseFailure(error)}`;
    return { findings: [leaseFinding("fail", message, REMEDY)], isUsed: false };
  }
}

const TABLE_FINDINGS = {
  used: [],
  unused: [skipped("leases", "The leases were not tested, because no node has used them yet.")],
  // Testing them would upgrade them.
  upgradable: [
    skipped(
      "leases",
      "The leases were not tested, because their tables are still those of 0.10.0. The first node of this version that uses them upgrades them.",
    ),
  ],
  outdated: [
    warn(
      "leases",
      "Locks are slow, because the lease tables are still those of 0.10.0, and this user does not own them.",
      "Run the SQL of postgresLeasesSql() as their owner. Nodes may keep running.",
    ),
  ],
} satisfies Record<string, readonly Finding[]>;
