import type { Pool, PoolClient, QueryConfig } from "pg";
import { AS_TEXT, cancel } from "../connections.ts";

const ignore = (): void => undefined;

function refuseRelease(): never {
  throw new Error("Do not release the client of fencedTransaction(). It does that after the commit.");
}

async function refuseLateQuery(): Promise<never> {
  throw new Error("This fenced transaction has ended. Await each query inside its callback.");
}

/** A connection of the program's pool. Its loss never ends the program, and it returns to the pool only outside a transaction. */
export class BorrowedClient {
  readonly #client: PoolClient;
  /** Undefined once the pool has the connection again. */
  #release: PoolClient["release"] | undefined;
  #failure: Error | undefined;

  /** @throws what `pg` throws */
  static from(pool: Pool): Promise<BorrowedClient> {
    // It stays, because the connection stays in the pool, which emits the errors of idle ones.
    if (!pool.listeners("error").includes(ignore)) pool.on("error", ignore);
    // With a promise, an error could come before the listener: the server may end a connection in the chunk that completes its login.
    return new Promise((resolve, reject) => {
      pool.connect((error, client) =>
        client && !error ? resolve(new BorrowedClient(client)) : reject(error),
      );
    });
  }

  private constructor(client: PoolClient) {
    this.#client = client;
    this.#release = client.release;
    client.on("error", this.#onError);
  }

  /** @throws the error with which the connection was lost, if it was */
  checkOpen(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  async query(text: string): Promise<unknown> {
    this.checkOpen();
    return this.#client.query({ text, types: AS_TEXT } as QueryConfig);
  }

  /**
   * Lets the callback use the client until it settles. A later statement, as from another branch of a failed `Promise.all`, would
   * run outside the transaction, or in another caller's.
   */
  async lend<T>(callback: (client: unknown) => T): Promise<Awaited<T>> {
    const client = this.#client;
    let isLent = true;
    const query = (...args: unknown[]): unknown =>
      isLent ? Reflect.apply(client.query, client, args) : refuseLateQuery();
    const get = (_: PoolClient, key: string | symbol): unknown => {
      if (key === "query") return query;
      return key === "release" ? refuseRelease : Reflect.get(client, key);
    };
    try {
      return await callback(new Proxy(client, { get }));
    } finally {
      isLent = false;
    }
  }

  /** Closes the connection, which rolls its transaction back, even in the middle of a statement. Idempotent. */
  readonly destroy = (): void => {
    if (this.#release === undefined) return;
    void cancel(this.#client);
    this.#giveBack(true);
  };

  /** Call it only after the transaction has ended. Idempotent. */
  release(): void {
    this.#giveBack(this.#failure !== undefined);
  }

  /** Never rejects. */
  async rollBack(): Promise<void> {
    await this.query("ROLLBACK").then(() => this.release(), this.destroy);
  }

  #giveBack(isBroken: boolean): void {
    const release = this.#release;
    this.#release = undefined;
    this.#client.off("error", this.#onError);
    release?.(isBroken);
  }

  readonly #onError = (error: Error): void => {
    this.#failure ??= error;
  };
}
