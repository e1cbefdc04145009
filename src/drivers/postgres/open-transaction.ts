type ReadyListener = (message: { readonly status?: string }) => void;

interface StatusSource {
  getTransactionStatus?(): string | null;
}

export interface TransactionClient extends StatusSource {
  /** Missing with `pg-native`. */
  readonly connection?: { on?(event: "readyForQuery", listener: ReadyListener): unknown };
  readonly native?: StatusSource;
  readonly readyForQuery?: boolean;
  query(statement: { readonly text: string }): Promise<unknown>;
}

export const LEFT_OPEN = "The program returned a connection to the PostgreSQL pool inside a transaction.";

/** A statement was not sent, because its connection is in a transaction of the program. */
export class OpenTransactionError extends Error {
  constructor() {
    super(`${LEFT_OPEN} End each transaction before release(), or call release(true).`);
  }
}

const OPEN = "T";
const FAILED = "E";

const statuses = new WeakMap<TransactionClient, string | undefined>();

/** From its first call on, records the status that the server sends after each statement. Older versions of `pg` do not keep it. */
function statusOf(client: TransactionClient): string | undefined {
  if (!statuses.has(client)) {
    statuses.set(client, undefined);
    client.connection?.on?.("readyForQuery", ({ status }) => statuses.set(client, status));
  }
  return statuses.get(client) ?? (client.native ?? client).getTransactionStatus?.() ?? undefined;
}

const MAX_AWAITED_STATEMENTS = 16;

export async function isInTransaction(client: TransactionClient): Promise<boolean> {
  const hasStatus = client.connection?.on !== undefined || client.native?.getTransactionStatus !== undefined;
  // An empty statement fetches the status. It waits behind the program's own, such as a COMMIT that is under way, or
  // those with which a `connect` listener sets the connection up.
  for (let left = MAX_AWAITED_STATEMENTS; hasStatus && left > 0; left -= 1) {
    if (statusOf(client) !== undefined && client.readyForQuery !== false) break;
    await client.query({ text: ";" });
  }
  const status = statusOf(client);
  return status === OPEN || status === FAILED;
}

/** A transaction that has not failed is kept, because a program that ran `pool.query("BEGIN")` may still commit. */
export function hasFailed(client: TransactionClient): boolean {
  return statusOf(client) === FAILED;
}

type Subscribe = (event: "acquire", listener: (client: TransactionClient) => void) => unknown;

interface PoolEvents {
  readonly on?: Subscribe;
  readonly off?: Subscribe;
}

const watchedPools = new WeakSet<object>();

/** For a pool whose `query` the program has replaced. It hides which connection ran a statement, so none can be skipped. */
export function warnOfOpenTransactions(pool: object): void {
  if (watchedPools.has(pool)) return;
  watchedPools.add(pool);
  const events: PoolEvents = pool;
  events.on?.("acquire", function check(client: TransactionClient) {
    if (statusOf(client) !== OPEN || client.readyForQuery !== true) return;
    events.off?.("acquire", check);
    process.emitWarning(
      `${LEFT_OPEN} Saves can be lost with it, because pool.query has been replaced. End each transaction, or give Rollcall its own pool.`,
      { code: "ROLLCALL_POSTGRES" },
    );
  });
}
