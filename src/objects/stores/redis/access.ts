import type { Socket } from "node:net";
import type { ConnectionOptions } from "node:tls";
import type { RedisAddress } from "../../../clients/redis/address.ts";
import type { Argument } from "../../../clients/redis/connection.ts";
import { outcome, RedisConnection } from "../../../clients/redis/connection.ts";
import { logIn } from "../../../clients/redis/login.ts";
import { valueAt } from "../../../kernel/unknown-fields.ts";
import { realClock } from "../../../runtime/real-clock.ts";
import { extendWhileReceiving, type RequestTime, withDeadline } from "../request.ts";
import { explain, RedisFailure } from "./failure.ts";
import type { Commands } from "./script.ts";
import { Watchdog } from "./watchdog.ts";

/** How long the dial may take, and then the login. */
const CONNECT_MS = 5_000;

/** Who finds no server need not be followed by all the others at once: they get the same error for so long. */
const REST_MS = 100;

/** How a store gets at its server. */
export interface RedisAccess extends AsyncDisposable {
  /** Names the server in messages, without a password. */
  readonly place: string;
  readonly mayBeCluster: boolean;
  /** Changes with each new connection, which may reach another server. Undefined for a `Cluster`. */
  readonly connection: unknown;
  warn(message: string): void;
  /** What is sent on it arrives in order, or not at all. @throws RedisFailure */
  commands(): Promise<Commands>;
}

/** The part of a client of `ioredis` that is used, which `Redis` and `Cluster` have. */
export interface RedisClient {
  pipeline(): {
    callBuffer(
      command: string,
      ...args: (string | Buffer | number)[]
    ): { exec(): Promise<[error: Error | null, result: unknown][] | null> };
  };
}

/** The place of the server of such a client, in messages. */
const GIVEN = "(of the given client)";

/** The client of a program, which connects and ends it. */
export class GivenClient implements RedisAccess {
  readonly place = GIVEN;
  readonly mayBeCluster: boolean;
  readonly warn = warnerOf(GIVEN);
  readonly #client: RedisClient;
  readonly #commands: Commands;

  constructor(client: RedisClient) {
    this.#client = client;
    this.mayBeCluster = valueAt(client, ["isCluster"]) !== false;
    const watchdog = new Watchdog(client, true);
    this.#commands = {
      async command(request, name, ...args) {
        watch(client, watchdog, request, args);
        try {
          // By itself, `callBuffer` ends the program when the client has `enableAutoPipelining` (ioredis 6.0).
          const given = args as readonly (string | Buffer | number)[];
          const [[error, result] = [null, undefined]] =
            (await client
              .pipeline()
              .callBuffer(name, ...given)
              .exec()) ?? [];
          if (error !== null) throw error;
          return result;
        } catch (error) {
          throw explain(error, GIVEN);
        }
      },
    };
  }

  get connection(): unknown {
    return socketOf(this.#client);
  }

  async commands(): Promise<Commands> {
    return this.#commands;
  }

  async [Symbol.asyncDispose](): Promise<void> {}
}

/** A connection of its own, dialled when it is needed, and again when it has ended. */
export class OwnConnection implements RedisAccess {
  readonly place: string;
  readonly mayBeCluster = false;
  readonly warn: Warn;
  readonly #address: RedisAddress;
  readonly #tls: ConnectionOptions | undefined;
  #commands: Promise<Commands> | undefined;
  #connection: RedisConnection | undefined;

  constructor(address: RedisAddress, tls: ConnectionOptions | undefined) {
    this.#address = address;
    this.#tls = tls;
    this.place = address.text;
    this.warn = warnerOf(address.text);
  }

  get connection(): unknown {
    return this.#commands;
  }

  commands(): Promise<Commands> {
    this.#commands ??= this.#dial();
    return this.#commands;
  }

  /** The next use makes another one. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#connection?.close();
  }

  async #dial(): Promise<Commands> {
    try {
      return await this.#connect();
    } catch (error) {
      realClock.after(REST_MS, () => {
        this.#commands = undefined;
      });
      throw error;
    }
  }

  #connect(): Promise<Commands> {
    const { text } = this.#address;
    return new Promise((resolve, reject) => {
      let isOpen = false;
      const connection = new RedisConnection(
        { address: this.#address, tls: this.#tls, silentMs: CONNECT_MS, isWatched: true },
        () => {
          withDeadline(CONNECT_MS, () => greet(connection, this.#address, this.warn)).then(
            () => {
              isOpen = true;
              resolve(commandsOf(connection, text));
            },
            (error: unknown) => {
              reject(error instanceof RedisFailure ? error : explain(error, text));
              void connection.close();
            },
          );
        },
        (reason) => {
          if (isOpen) this.#commands = undefined;
          reject(new RedisFailure(`Cannot connect to Redis ${text}: ${reason}`));
        },
      );
      this.#connection = connection;
    });
  }
}

/** While nothing is asked, the connection does not keep the OS process alive: a program need not end it. */
function commandsOf(connection: RedisConnection, place: string): Commands {
  let underWay = 0;
  connection.hold(false);
  const watchdog = new Watchdog(connection.client, false);
  return {
    async command(request, name, ...args) {
      watch(connection.client, watchdog, request, args);
      if (underWay === 0) connection.hold(true);
      underWay += 1;
      connection.gather();
      try {
        return await connection.command(name, ...args);
      } catch (error) {
        const failure = explain(error, place);
        // Another server may have taken its place behind the same address.
        if (failure.code === "READONLY") void connection.close();
        throw failure;
      } finally {
        underWay -= 1;
        if (underWay === 0) connection.hold(false);
      }
    },
  };
}

function socketOf(client: unknown): Socket | undefined {
  return (client as { readonly stream?: Socket }).stream;
}

function watch(client: unknown, watchdog: Watchdog, request: RequestTime, args: readonly Argument[]): void {
  watchdog.onSent(args, request.timeoutMs);
  // Replies come in order, so whatever arrives on the connection brings this one nearer. A `Cluster` has no single connection.
  const stream = socketOf(client);
  if (stream !== undefined) extendWhileReceiving(request, () => stream.bytesRead);
}

/** @throws RedisFailure for a server that cannot be used */
async function greet(connection: RedisConnection, address: RedisAddress, warn: Warn): Promise<void> {
  const { databaseError, userError, warning } = await logIn(connection, address);
  const error = userError ?? databaseError;
  if (error !== undefined) throw new RedisFailure(`Redis ${address.text} cannot be used. ${error}`);
  if (warning !== undefined) warn(warning);
  // Only for people who look at the server. Managed ones may forbid it.
  await outcome(connection.command("CLIENT", "SETNAME", "rollcall-objects"));
}

type Warn = (message: string) => void;

/** A store has nobody else to tell. The same is told once, however often the connection begins anew. */
function warnerOf(place: string): Warn {
  const told = new Set<string>();
  return (message) => {
    if (told.has(message)) return;
    told.add(message);
    process.emitWarning(`Redis ${place} keeps objects. ${message}`, { code: "ROLLCALL_REDIS" });
  };
}
