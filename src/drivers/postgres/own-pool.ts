import pg, { type Pool, type PoolClient, type PoolConfig } from "pg";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { isRecord } from "../../kernel/validation/unknown-fields.ts";

/** A `Pool` has no event for its end. This is how long Rollcall's connections, and so the program, may outlive it. */
const END_CHECK_MS = 100;
/** The default of `connectionTimeoutMillis`. Without one, a login that hangs would keep its slot in the pool for ever. */
const CONNECT_MS = 10_000;
/** How many statements in a row a `connect` listener may send before Rollcall uses the connection. */
const MAX_SETUP_STATEMENTS = 16;

/** Listens for errors, because a server that closes an idle connection would otherwise end the program. */
const ignore = (): void => undefined;

/** @throws InvalidArgumentError */
export function checkSource(argument: string, source: unknown): Pool | string {
  if (typeof source === "string" ? /^postgres(ql)?:\/\//.test(source) : poolClassOf(source) !== undefined)
    return source as Pool | string;
  // Hide the value, which may hold a password.
  throw new InvalidArgumentError(
    argument,
    "(hidden)",
    'a postgres:// URL or a Pool of package "pg". In place of a Client or wrapper, pass its URL, or new Pool() with its settings',
  );
}

/**
 * Returns a pool that no transaction or `SET` of the program can reach. It connects on first use. It ends with the given pool, and
 * for a URL its idle connections let the program exit. Call `finishSetup` before using one of its connections.
 */
export function openOwnPool(source: Pool | string): Pool {
  if (typeof source === "string")
    return newPool(pg.Pool, { connectionString: source, allowExitOnIdle: true }).on("error", ignore);
  const given = source.on("error", ignore);
  // A copy of the settings would miss the hidden `password`, and what the program changes later.
  function Client() {
    return Reflect.construct(Reflect.get(given, "Client"), [given.options]);
  }
  const own = newPool(poolClassOf(given), {
    ...given.options,
    Client: Client as unknown as typeof pg.Client,
  });
  for (const event of ["connect", "error", "remove"] as const)
    own.on(event, (...args: unknown[]) => given.emit(event, ...args));
  let cancel: (() => void) | undefined;
  const watchEnd = (): void => {
    cancel?.();
    cancel = realClock.after(END_CHECK_MS, () => {
      if (own.ending) return;
      if (given.ending) void own.end();
      else if (own.totalCount > 0) watchEnd();
    });
  };
  own.on("connect", watchEnd);
  return own;
}

function newPool(poolClass: unknown, options: PoolConfig): Pool {
  const connectionTimeoutMillis = options.connectionTimeoutMillis || CONNECT_MS;
  const pool = new (poolClass as typeof Pool)({ ...options, connectionTimeoutMillis });
  // The server may end a connection in the same chunk that completes its login, before the caller of `connect` can listen.
  return pool.on("connect", (client) => client.on("error", ignore));
}

/** Returns the base class of a `Pool`, because a subclass may take other arguments. Undefined for anything else. */
function poolClassOf(pool: unknown): unknown {
  if (!isRecord(pool) || !("newClient" in pool)) return undefined;
  return poolClassOf(Object.getPrototypeOf(pool)) ?? pool.constructor;
}

const setUp = new WeakSet<PoolClient>();

/**
 * Waits for the statements with which the program's `connect` listeners set up a new connection. Returns undefined for a used one.
 * @throws Error if they have begun a transaction, in which nothing would be committed
 */
export function finishSetup(client: PoolClient): Promise<void> | undefined {
  return setUp.has(client) ? undefined : awaitListeners(client);
}

async function awaitListeners(client: PoolClient): Promise<void> {
  const isIdle = () => Reflect.get(client, "readyForQuery") !== false;
  let status: string | null | undefined;
  for (let left = MAX_SETUP_STATEMENTS; left > 0; left -= 1) {
    // Older versions of `pg` do not keep the status, and `pg-native` has no `connection`.
    const ready = (message: { status?: string }) => (status = message.status);
    client.connection?.prependOnceListener("readyForQuery", ready);
    const wasIdle = isIdle();
    // An empty statement waits behind the listener's.
    await client.query({ text: ";" });
    if (wasIdle && isIdle()) break;
  }
  if ((client.getTransactionStatus?.() ?? status ?? "I") !== "I")
    throw new Error(
      "The PostgreSQL pool begins a transaction on each new connection, so nothing would be committed. Pass Rollcall a URL or another Pool.",
    );
  setUp.add(client);
}
