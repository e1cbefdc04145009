import type { PoolClient, QueryConfig } from "pg";
import { realClock } from "../../kernel/time/real-clock.ts";
import { AS_TEXT, cancel, type Statement } from "./connections.ts";
import { socketOf } from "./login.ts";
import { finishSetup } from "./own-pool.ts";
import { isBehindPooler } from "./prepared.ts";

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
  #keepsStatements = false;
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
    await this.#limit(finishSetup(this.#client));
    this.#keepsStatements = mayPrepare && !(await this.#limit(isBehindPooler(this.#client)));
  }

  /** @returns the result of `pg` @throws what `pg` throws; Error after `timeoutMs`, and the connection is then closed */
  query({ name, text, values }: Statement): Promise<unknown> {
    const config = { name: this.#keepsStatements ? name : undefined, text, values, types: AS_TEXT };
    return this.#limit(this.#client.query(config as QueryConfig));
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
    this.#statements += 1;
    if (this.#cancelTimer === undefined) this.#watch(this.#progress, 0);
    try {
      return await new Promise((resolve, reject) => {
        this.#reject = reject;
        Promise.resolve(result).then(resolve, reject);
      });
    } finally {
      this.#reject = undefined;
    }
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
