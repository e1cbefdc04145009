import pg, { type Client, type ClientBase, type Pool, type PoolClient, type PoolConfig } from "pg";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import type { Cancel } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { isRecord } from "../../kernel/validation/unknown-fields.ts";
import { withTlsRemedy } from "./errors.ts";
import { Login } from "./login.ts";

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
 * A pool that no transaction or `SET` of the program can reach. It connects on first use. It ends with the given pool, and for a URL
 * its idle connections let the program exit. Call `finishSetup` before using one of its connections.
 */
export class OwnPool {
  readonly #pool: Pool;
  /** The program's pool. Undefined for a URL. */
  readonly #given: Pool | undefined;
  readonly #logins = new Map<ClientBase, Login>();
  readonly #firstLoginMs: number;
  readonly #stopListening: Cancel | undefined;
  /** The logins that have timed out since the last successful one. */
  #timeouts = 0;
  #cancelEndCheck: Cancel | undefined;

  /**
   * @param firstLoginMs how long a login may be silent. Each timeout doubles it, up to `connectionTimeoutMillis`, so that a server
   * that is always slower is reached too
   */
  constructor(source: Pool | string, firstLoginMs = Number.POSITIVE_INFINITY) {
    const given = typeof source === "string" ? undefined : source;
    // Before version 8.7, `pg` fails with this option.
    const allowExitOnIdle = "unref" in pg.Client.prototype;
    const options = given?.options ?? { connectionString: String(source), allowExitOnIdle };
    const newClient = () => this.#newClient(options);
    function Client() {
      return newClient();
    }
    this.#given = given;
    this.#firstLoginMs = firstLoginMs;
    this.#pool = new ((poolClassOf(given) ?? pg.Pool) as typeof Pool)({
      ...options,
      connectionTimeoutMillis: 0,
      Client: Client as unknown as typeof pg.Client,
    });
    // The server may end a connection in the same chunk that completes its login, before the caller of `connect` can listen.
    this.#pool.on("error", ignore).on("connect", (client) => client.on("error", ignore));
    if (given === undefined) return;
    this.#stopListening = ignoreErrors(given);
    for (const event of ["connect", "error", "remove"] as const)
      this.#pool.on(
        event,
        (...args: unknown[]) => given.listenerCount(event) > 0 && given.emit(event, ...args),
      );
    this.#pool.on("connect", () => this.#watchEnd(given));
  }

  get options(): Pool["options"] {
    return this.#pool.options;
  }

  get idleCount(): number {
    return this.#pool.idleCount;
  }

  /** True while a login is under way that the server has begun to answer. */
  get isLoggingIn(): boolean {
    return [...this.#logins.values()].some((login) => login.isAnswered);
  }

  /** The wait for a free connection has no limit, so ask for no more than `options.max` at a time. @throws what `pg` throws */
  async connect(): Promise<PoolClient> {
    try {
      const client = await this.#pool.connect();
      if (this.#finishLogin(client)) this.#timeouts = 0;
      return client;
    } catch (error) {
      throw withTlsRemedy(error);
    }
  }

  /** Idempotent. Connections that are in use stay open until they are released. */
  end(): void {
    if (this.#pool.ending) return;
    void this.#pool.end();
    this.#stopListening?.();
    for (const login of this.#logins.values()) login.abort(new Error("The pool has ended."));
  }

  #newClient(options: PoolConfig): Client {
    // A plain copy would miss the hidden `password`, and an earlier one what the program has changed since.
    const settings = Object.create(Object.prototype, {
      ...Object.getOwnPropertyDescriptors(options),
      connectionTimeoutMillis: { value: 0, enumerable: true },
    });
    const client: Client = Reflect.construct(this.#given ? Reflect.get(this.#given, "Client") : pg.Client, [
      settings,
    ]);
    const timeoutMs = Math.min(
      this.#firstLoginMs * 2 ** this.#timeouts,
      options.connectionTimeoutMillis || CONNECT_MS,
    );
    this.#logins.set(client, new Login(client, timeoutMs, () => (this.#timeouts += 1)));
    return client.once("end", () => this.#finishLogin(client));
  }

  /** @returns false if the client was not logging in */
  #finishLogin(client: ClientBase): boolean {
    this.#logins.get(client)?.finish();
    return this.#logins.delete(client);
  }

  #watchEnd(given: Pool): void {
    this.#cancelEndCheck?.();
    this.#cancelEndCheck = realClock.after(END_CHECK_MS, () => {
      if (given.ending) this.end();
      else if (this.#pool.totalCount > 0) this.#watchEnd(given);
    });
  }
}

/** How many nodes and stores use each pool of the program. They share one listener. */
const userCounts = new WeakMap<Pool, number>();

function ignoreErrors(pool: Pool): Cancel {
  const count = () => userCounts.get(pool) ?? 0;
  if (count() === 0) pool.on("error", ignore);
  userCounts.set(pool, count() + 1);
  return () => {
    userCounts.set(pool, count() - 1);
    if (count() === 0) pool.off("error", ignore);
  };
}

/** Returns the base class of a `Pool`, because a subclass may take other arguments. Undefined for anything else. */
export function poolClassOf(pool: unknown): unknown {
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
