import { createHash } from "node:crypto";
import type { Fence } from "../../../kernel/internal-symbols.ts";

/** How long a claim waits for a row before it looks for a former holder to end. A holder that is awake has let go by then. */
const CLAIM_WAIT_MS = 100;

/** Every statement locks its rows in this order, so that holders of several names cannot deadlock. */
const ORDER = "ORDER BY namespace, scope, name";
const KEY = "(namespace, scope, name)";

/**
 * The SQL for one lock. Each text is sent as one message, so a process cannot freeze in the middle of it. None leaves anything in
 * the session, so they work behind a pooler.
 */
export interface FenceStatements {
  /**
   * Stores the tokens, and commits, so that former holders are refused even if the callback rolls back. It times out while a
   * former holder's transaction is open.
   */
  readonly claim: string;
  /** Ends the sessions in which former holders have an open transaction. */
  readonly endFormerHolders: string;
  /** Begins the transaction. Its last result has the `place` of each fence whose token is still the highest, and keeps it so. */
  readonly begin: string;
}

/** @param table with its schema, as written in SQL */
export function fenceStatements(table: string, fences: readonly Fence[]): FenceStatements {
  const rows = fences.map(
    ({ namespace, scope, name, token }, place) =>
      `(${bytesOf(namespace)}, ${bytesOf(scope)}, ${bytesOf(name)}, ${token}::bigint, ${place})`,
  );
  const mine = `(VALUES ${rows.join(", ")}) AS mine (namespace, scope, name, token, place)`;
  const holder = createHash("sha256").update(rows.join()).digest().readBigUInt64BE() >> 1n;
  return {
    // ON CONFLICT locks even a row that it leaves alone. Without the first WHERE, a holder would wait for its own transactions.
    claim: `SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = ${CLAIM_WAIT_MS};
INSERT INTO ${table} AS known (namespace, scope, name, token, holder)
SELECT namespace, scope, name, mine.token, ${holder} FROM ${mine} LEFT JOIN ${table} AS stored USING ${KEY}
WHERE stored.token IS NULL OR stored.token < mine.token ${ORDER}
ON CONFLICT ${KEY} DO UPDATE SET token = excluded.token, holder = excluded.holder, claimed_at = now()
WHERE known.token < excluded.token`,
    endFormerHolders: `SELECT pg_terminate_backend(pid)::text FROM pg_locks
WHERE locktype = 'advisory' AND objsubid = 1
  AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
  AND (classid::bigint << 32 | objid::bigint) IN (
    SELECT holder FROM ${mine} JOIN ${table} AS stored USING ${KEY} WHERE stored.token < mine.token
  )`,
    // PostgreSQL does not show who has locked a row. The advisory lock excludes nobody, and only marks the session.
    begin: `BEGIN; SELECT pg_advisory_xact_lock_shared(${holder})::text;
SELECT place::text FROM ${table} AS stored JOIN ${mine} USING (namespace, scope, name, token) ${ORDER} FOR SHARE OF stored`,
  };
}

/**
 * A plain COMMIT succeeds without committing if a statement has failed, or if the transaction has already ended. SAVEPOINT fails in
 * both cases, with these SQLSTATEs.
 */
export const COMMIT = "SAVEPOINT rollcall; COMMIT";
export const TRANSACTION_FAILED = "25P02";
export const TRANSACTION_ENDED = "25P01";

const bytesOf = (text: string): string => `decode('${Buffer.from(text).toString("hex")}', 'hex')`;
