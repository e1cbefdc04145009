import type { PoolClient, QueryConfig } from "pg";
import { realClock } from "../../kernel/time/real-clock.ts";
import { AS_TEXT, cancel } from "./connections.ts";
import { socketOf } from "./login.ts";
import { OneValueQuery } from "./one-value-query.ts";
import { finishSetup } from "./own-pool.ts";
import { isBehindPooler } from "./prepared.ts";
import { rowsOf, textOf } from "./rows.ts";

/** A timeout is counted in this many timers, so that a stall of the event loop, however long, counts as one. */
const TIMER_STEPS = 10;

/**
 * A node's connection for leases, which runs one statement at a time. It is never returned to its pool, whose idle timeout would
 * close it between two renewals.
 */
export class LeaseConnection {
  /** How long a statement may run without a byte of its answer. */
  timeoutMs: number;
  readonly #client: PoolClient;
  /** The names of the statements that the server has. Undefined if it cannot keep any. */
  #prepared: Set<string> | undefined;
  /** Set while a statement runs. */
  #reject: ((error: unknown) => void) | undefined;
  #statements = 0;
  #cancelTimer: (() => void) | undefined;
  #isClosed = false;

  /** @param onLost called if the connection breaks between two statements */
  constructor(client: PoolClient, timeoutMs: number, onLost: () => void) {
    this.#client = client;
    this.timeoutMs = timeoutMs;
    client.on("error", () => {
      if (this.#reject === undefined && !this.#isClosed) onLost();
    });
  }

  /** Call it before the first statement. @param mayPrepare false if a statement's name has failed before */
  async setUp(mayPrepare: boolean): Promise<void> {
    const client = this.#client;
    await this.#limit(finishSetup(client));
    // In its pipeline mode, `pg` takes no custom queries.
    if (!mayPrepare || Reflect.get(client, "pipeline") === true) return;
    if (await this.#limit(isBehindPooler(client))) return;
    // A plan that was made for a small table must still suit it when it has grown.
    await this.query("SET enable_seqscan = off");
    this.#prepared = new Set();
  }

  /** @returns the result of `pg` @throws what `pg` throws; Error after `timeoutMs`, and the connection is then closed */
  query(text: string, values?: string[]): Promise<unknown> {
    return this.#limit(this.#client.query({ text, values, types: AS_TEXT } as QueryConfig));
  }

  /** Like `query`, for a frequent statement with the one column `answer`. @returns undefined if it yields no row */
  ask(name: string, text: string, values: string[]): Promise<string | undefined> {
    const prepared = this.#prepared;
    if (prepared === undefined) return this.query(text, values).then(answerOf);
    return new Promise((resolve, reject) => {
      this.#begin(reject);
      const query = new OneValueQuery(name, text, values, prepared.has(name), (error, answer) => {
        this.#reject = undefined;
        if (error) reject(error);
        else resolve(answer);
      });
      prepared.add(name);
      this.#client.query(query);
    });
  }

  /** Idempotent. A statement that is still running is cancelled, and rejects. */
  close(reason = new Error("The connection was closed.")): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cancelTimer?.();
    const release = (): void => {
      // A silent server never confirms the end, which must not keep the program alive.
      socketOf(this.#client)?.unref?.();
      this.#client.release(true);
    };
    if (this.#reject === undefined) release();
    else void cancel(this.#client).then(release);
    this.#reject?.(reason);
  }

  async #limit<T>(result: Promise<T> | undefined): Promise<T | undefined> {
    try {
      return await new Promise((resolve, reject) => {
        this.#begin(reject);
        Promise.resolve(result).then(resolve, reject);
      });
    } finally {
      this.#reject = undefined;
    }
  }

  #begin(reject: (error: unknown) => void): void {
    this.#reject = reject;
    this.#statements += 1;
    if (this.#cancelTimer === undefined) this.#watch(this.#progress, 0);
  }

  get #progress(): number {
    return this.#statements + (socketOf(this.#client)?.bytesRead ?? 0);
  }

  /** One timer serves many statements, because a timer for each would be a large part of a lock's cost. */
  #watch(progress: number, silentSteps: number): void {
    this.#cancelTimer = realClock.after(this.timeoutMs / TIMER_STEPS, () => {
      this.#cancelTimer = undefined;
      if (this.#reject === undefined) return;
      if (this.#progress !== progress) this.#watch(this.#progress, 0);
      else if (silentSteps + 1 < TIMER_STEPS) this.#watch(progress, silentSteps + 1);
      else this.close(new Error(`The server has not answered within ${Math.round(this.timeoutMs)} ms.`));
    });
  }
}

function answerOf(result: unknown): string | undefined {
  const [row] = rowsOf(result);
  return row === undefined ? undefined : textOf(row, "answer");
}
