import type { Pool } from "pg";
import { whenAborted } from "../../../kernel/abort-listeners.ts";
import { InvalidArgumentError, LeaseLostError, messageOf } from "../../../kernel/errors/errors.ts";
import { type Fence, fencesOf, leaseOf } from "../../../kernel/internal-symbols.ts";
import { lockNameOf } from "../../../kernel/permit-names.ts";
import { monotonicNow } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import {
  codeOf,
  isAnswer,
  isLockTimeout,
  isPermissionDenied,
  isTableMissing,
  wasRolledBack,
} from "../errors.ts";
import { checkFencedTransaction, type FencedTransactionOptions } from "../options.ts";
import { poolClassOf } from "../own-pool.ts";
import { numberOf, rowsOf } from "../rows.ts";
import { quoted, type Table } from "../schemas.ts";
import { BorrowedClient } from "./borrowed-client.ts";
import {
  COMMIT,
  type FenceStatements,
  fenceStatements,
  TRANSACTION_ENDED,
  TRANSACTION_FAILED,
} from "./statements.ts";
import { createFenceTable, openFenceTable } from "./table.ts";

/** How long a holder tries to store its token while a transaction that it cannot end has locked the row. */
const MAX_CLAIM_MS = 10_000;

/** A `Pool` of package `pg`. The type of its clients is inferred, so that programs compile without `@types/pg`. */
export interface PoolOf<Client> {
  connect(): Promise<Client>;
  connect(callback: never): void;
}

/** The type of the callback's client in a program without `@types/pg`. */
export interface PlainClient {
  query<Row = Record<string, unknown>>(
    query: string | { readonly text: string },
    values?: readonly unknown[],
  ): Promise<{ rows: Row[]; rowCount: number | null }>;
}

/** A lock, a `Lease`, or the argument of a schedule's `run` or of a strict singleton's `start`. */
export type FencingLock = { readonly signal: AbortSignal } & (
  | { readonly token: bigint | undefined }
  | { readonly tokenOf: (name: string) => bigint }
);

/**
 * Runs the callback in a transaction that no former holder of the lock can follow. It commits and resolves with the callback's
 * result, or rolls back if the callback throws. The lock may come from any kind of lease server.
 *
 * A later holder ends the session of a former holder's open transaction, so it needs the same database user, or the role
 * `pg_signal_backend`. Transactions of one holder, and of different permits, run side by side.
 *
 * The transaction has the connection's default isolation level, which the callback cannot change, and is never retried. The pool
 * gets an `error` listener, so that the loss of an idle connection does not end the program either.
 *
 * @param pool a `Pool` of package `pg`, of which it uses one connection
 * @param callback must neither end the transaction nor release the client. The result always waits for it
 * @throws LeaseLostError if the lock has ended before the commit, or a later holder has begun such a transaction. Nothing is committed
 * @throws Error with `outcome: "unknown"` if the commit got no answer, and so may have happened
 * @throws Error if the connection is lost, or if a statement has failed, even if the callback caught that
 * @throws InvalidArgumentError
 */
export async function fencedTransaction<T, Client = PlainClient>(
  pool: PoolOf<Client>,
  lock: FencingLock,
  callback: (client: Client) => T,
  options?: FencedTransactionOptions,
): Promise<Awaited<T>> {
  // Hide the value, which may hold a password.
  if (poolClassOf(pool) === undefined)
    throw new InvalidArgumentError("fencedTransaction.pool", "(hidden)", 'a Pool of package "pg"');
  const holder = new LockHolder(lock);
  if (typeof callback !== "function")
    throw new InvalidArgumentError("fencedTransaction.callback", callback, "a function");
  const table = checkFencedTransaction("fencedTransaction", options);
  const source = pool as unknown as Pool;

  holder.checkHeld();
  const connection = await BorrowedClient.from(source);
  // A callback that hangs must not keep its rows from the next holder.
  const stopListening = whenAborted(holder.signal, connection.destroy);
  try {
    let result: Awaited<T>;
    try {
      holder.checkHeld();
      await begin(connection, holder.fences, await claim(source, connection, table, holder.fences));
      holder.checkHeld();
      result = await connection.lend((client) => callback(client as Client));
      holder.checkHeld();
      connection.checkOpen();
    } catch (error) {
      // Other errors then usually come from the connection, which this process or a later holder has closed.
      if (!(error instanceof LeaseLostError)) holder.checkHeld(error);
      throw error;
    }
    await commit(connection);
    connection.release();
    return result;
  } catch (error) {
    await connection.rollBack();
    throw error;
  } finally {
    stopListening?.();
  }
}

/**
 * Returns the SQL that creates the table of `fencedTransaction`, for a migration. It is one statement, and may run more than once.
 *
 * @throws InvalidArgumentError
 */
export function fencedTransactionSql(options?: FencedTransactionOptions): string {
  return createFenceTable(checkFencedTransaction("fencedTransactionSql", options));
}

/** What each kind of `FencingLock` comes down to. */
class LockHolder {
  readonly fences: readonly Fence[];
  readonly signal: AbortSignal;
  readonly #first: Fence;
  readonly #lock: { readonly signal: AbortSignal; isHeld(): boolean };

  /** @throws InvalidArgumentError */
  constructor(given: unknown) {
    const lock = leaseOf(given) ?? given;
    this.fences = fencesOf(lock) ?? [];
    const [first] = this.fences;
    if (first === undefined)
      throw new InvalidArgumentError(
        "fencedTransaction.lock",
        given,
        "a whole lock or Lease, or the whole argument of a schedule's run or a strict singleton's start",
      );
    this.#first = first;
    this.#lock = lock as { readonly signal: AbortSignal; isHeld(): boolean };
    this.signal = this.#lock.signal;
  }

  /** @throws LeaseLostError */
  checkHeld(cause?: unknown): void {
    if (this.#lock.isHeld() && !this.signal.aborted) return;
    const error = new LeaseLostError(lockNameOf(this.#first.name), this.#first.token);
    throw cause === undefined ? error : Object.assign(error, { cause });
  }
}

/** Where each pool has found its tables, by the names that were given. */
const locations = new WeakMap<Pool, Map<string, string>>();

/** Stores the holder's tokens, in a table that it creates if necessary. */
async function claim(
  pool: Pool,
  connection: BorrowedClient,
  table: Table,
  fences: readonly Fence[],
): Promise<FenceStatements> {
  const known = locations.get(pool) ?? new Map<string, string>();
  locations.set(pool, known);
  const remembered = known.get(quoted(table));
  try {
    const location = remembered ?? (await openFenceTable(connection, table));
    const statements = fenceStatements(location, fences);
    await storeTokens(connection, statements);
    known.set(quoted(table), location);
    return statements;
  } catch (error) {
    if (remembered !== undefined && isTableMissing(error)) {
      known.delete(quoted(table));
      return claim(pool, connection, table, fences);
    }
    // After a failover, for example, only a new connection reaches the new primary.
    connection.destroy();
    if (!isPermissionDenied(error)) throw error;
    throw new Error(
      `PostgreSQL: ${messageOf(error)}. Run the SQL of fencedTransactionSql() in a migration, and grant this user USAGE on the schema, and SELECT, INSERT and UPDATE on the table ${table.name}.`,
      { cause: error },
    );
  }
}

async function storeTokens(connection: BorrowedClient, statements: FenceStatements): Promise<void> {
  const endsAtMs = monotonicNow(realClock) + MAX_CLAIM_MS;
  let cause: unknown;
  while (monotonicNow(realClock) < endsAtMs) {
    try {
      await connection.query(statements.claim);
      return;
    } catch (error) {
      if (!isLockTimeout(error)) throw error;
      cause = error;
    }
    await connection.query(statements.endFormerHolders).catch((error: unknown) => {
      // The former holder may still end its transaction by itself.
      if (!isPermissionDenied(error)) throw error;
      cause = error;
    });
  }
  throw new Error(
    `Another transaction has kept this lock's row in PostgreSQL locked for ${MAX_CLAIM_MS} ms. Find it in pg_stat_activity, and end it. So that a holder can end a frozen one's, give all the same database user, or grant them pg_signal_backend.`,
    { cause },
  );
}

/** @throws LeaseLostError if a later holder has stored its token */
async function begin(
  connection: BorrowedClient,
  fences: readonly Fence[],
  statements: FenceStatements,
): Promise<void> {
  const results = await connection.query(statements.begin).catch(async (error: unknown) => {
    if (!wasRolledBack(error)) throw error;
    // Above READ COMMITTED, a later holder's claim has changed a row after the snapshot. The next snapshot shows which.
    return connection.query(`ROLLBACK; ${statements.begin}`);
  });
  const rows = rowsOf(Array.isArray(results) ? results.at(-1) : results);
  const current = new Set(rows.map((row) => numberOf(row, "place")));
  const lost = fences.find((_, place) => !current.has(place));
  if (lost !== undefined) throw new LeaseLostError(lockNameOf(lost.name), lost.token);
}

async function commit(connection: BorrowedClient): Promise<void> {
  try {
    await connection.query(COMMIT);
  } catch (cause) {
    if (codeOf(cause) === TRANSACTION_FAILED)
      throw new Error(
        "A statement of the fenced transaction failed, so it was rolled back. Let the callback throw that error, or use a SAVEPOINT.",
        { cause },
      );
    if (codeOf(cause) === TRANSACTION_ENDED)
      throw new Error(
        "The callback of fencedTransaction() ended the transaction, so its later statements were not fenced. Remove its COMMIT or ROLLBACK. To roll back, throw.",
        { cause },
      );
    if (isAnswer(cause)) throw cause;
    connection.destroy();
    const message = `PostgreSQL did not answer the COMMIT (${messageOf(cause)}). The transaction may have been committed. Retry only if repeating it is safe.`;
    throw Object.assign(new Error(message, { cause }), { outcome: "unknown" });
  }
}
