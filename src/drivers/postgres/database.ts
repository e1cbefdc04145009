import type { StoreRequest } from "../../features/objects/store.ts";
import { CachedCheck } from "../../features/objects/stores/cached-check.ts";
import { Connections, type PostgresPool, type Statement } from "./connections.ts";
import { isNotPrepared, isTableMissing, wasRolledBack } from "./errors.ts";
import { booleanOf, optionalTextOf, rowsOf } from "./rows.ts";
import {
  commentOn,
  createSequence,
  createTables,
  describeTable,
  tableProblem,
  transaction,
} from "./tables.ts";

/** Retry limit after a rollback. One of the conflicting transactions always succeeds, so reaching it means another problem. */
const MAX_TRIES = 100;

/** Runs statements, creating the table first if necessary and retrying after conflicts. */
export class Database {
  readonly #connections: Connections;
  readonly #table: string;
  readonly #prepared = new CachedCheck((request) => this.#prepare(request));
  #hadTable = false;

  constructor(pool: PostgresPool, table: string) {
    this.#connections = new Connections(pool);
    this.#table = table;
  }

  async run(statement: Statement, request: StoreRequest): Promise<readonly unknown[]> {
    let wasTableMissing = false;
    for (let tries = 1; ; tries += 1) {
      await this.#prepared.ensure(request);
      try {
        return rowsOf(await this.#connections.query(statement, request));
      } catch (error) {
        if (isTableMissing(error) && !wasTableMissing) {
          wasTableMissing = true;
          this.#prepared.reset();
        } else if (!(wasRolledBack(error) || isNotPrepared(error)) || tries >= MAX_TRIES) throw error;
      }
    }
  }

  async #prepare(request: StoreRequest): Promise<void> {
    if (!(await this.#checkTable(request))) {
      await this.#connections.query({ text: createTables(this.#table) }, request);
      if (this.#hadTable)
        process.emitWarning(
          `The PostgreSQL table ${this.#table} has disappeared, and was created again. Its objects start without their states.`,
          { code: "ROLLCALL_POSTGRES" },
        );
      await this.#checkTable(request);
    }
    this.#hadTable = true;
  }

  /** @returns true if the table exists @throws Error if it cannot be used */
  async #checkTable(request: StoreRequest): Promise<boolean> {
    const table = this.#table;
    const [row] = rowsOf(await this.#connections.query({ text: describeTable(table) }, request));
    if (row === undefined) return false;
    const comment = optionalTextOf(row, "comment");
    const refusal = tableProblem(table, comment, booleanOf(row, "fits"));
    if (refusal !== undefined) throw new Error(refusal);
    // A restored dump may lack the comment or sequence. Only earlier releases need them, so a failure to add them is ignored.
    const repair = (text: string) =>
      this.#connections
        .query({ text: transaction("SET LOCAL lock_timeout = 1000", text) }, request)
        .catch(ignore);
    if (comment === undefined) await repair(commentOn(table));
    if (!booleanOf(row, "sequence")) await repair(createSequence(table));
    return true;
  }
}

const ignore = (): void => undefined;
