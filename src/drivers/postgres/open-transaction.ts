import { valueAt } from "../../kernel/validation/unknown-fields.ts";

type ReadyListener = (message: { readonly status?: string }) => void;

export interface TransactionClient {
  /** Missing with `pg-native`. */
  readonly connection?: { on?(event: "readyForQuery", listener: ReadyListener): unknown };
  readonly native?: { getTransactionStatus?(): string | null };
  query(statement: { readonly text: string }): Promise<unknown>;
}

export const LEFT_OPEN = "The program returned a connection to the PostgreSQL pool inside a transaction.";

/** A statement ran in a transaction of the program, and was rolled back with it. */
export class OpenTransactionError extends Error {
  constructor() {
    super(`${LEFT_OPEN} End each transaction before release(), or call release(true).`);
  }
}

const statuses = new WeakMap<TransactionClient, string | undefined>();

/** Records the status that the server sends after each statement. Older versions of `pg` do not keep it. */
export function trackTransactions(client: TransactionClient): void {
  if (statuses.has(client)) return;
  statuses.set(client, undefined);
  client.connection?.on?.("readyForQuery", ({ status }) => statuses.set(client, status));
}

/** Call this after a statement. Before it, the program's COMMIT may still be on its way. */
export function succeededInTransaction(client: TransactionClient): boolean {
  return (statuses.get(client) ?? client.native?.getTransactionStatus?.()) === "T";
}

/** `pg` reports an error before the status arrives, so this sends a statement, which a failed transaction refuses. */
export async function failedInTransaction(client: TransactionClient, error: unknown): Promise<boolean> {
  const isFromServer = valueAt(error, ["severity"]) !== undefined;
  if (!isFromServer) return false;
  return client.query({ text: "SELECT 1" }).then(
    () => false,
    (refusal: unknown) => valueAt(refusal, ["code"]) === "25P02",
  );
}

type Subscribe = (event: "acquire", listener: (client: TransactionClient) => void) => unknown;

interface PoolEvents {
  readonly on?: Subscribe;
  readonly off?: Subscribe;
}

const watchedPools = new WeakSet<object>();

/** For a pool whose `query` the program has replaced. It hides which connection ran a statement, so none can be discarded. */
export function warnOfOpenTransactions(pool: object): void {
  if (watchedPools.has(pool)) return;
  watchedPools.add(pool);
  const events: PoolEvents = pool;
  events.on?.("acquire", function check(client: TransactionClient) {
    trackTransactions(client);
    if (!succeededInTransaction(client) || valueAt(client, ["readyForQuery"]) !== true) return;
    events.off?.("acquire", check);
    process.emitWarning(
      `${LEFT_OPEN} Saves can be lost with it, because pool.query has been replaced. End each transaction, or give Rollcall its own pool.`,
      { code: "ROLLCALL_POSTGRES" },
    );
  });
}
