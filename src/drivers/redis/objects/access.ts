import type { ConnectionOptions } from "node:tls";
import { HostResolver } from "../../../clients/host-resolver.ts";
import { withDeadline } from "../../../features/objects/stores/request.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { WarningFilter } from "../../../kernel/logging/warning-filter.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { inEmptyContext } from "../../../kernel/user-code.ts";
import type { RedisAddress } from "../client/address.ts";
import { type Argument, RedisConnection, toResult } from "../client/connection.ts";
import { logIn } from "../client/login.ts";
import { explain, RedisFailure } from "./failure.ts";
import type { Commands } from "./script.ts";
import { ConnectionWatchdog } from "./watchdog.ts";

/** Timeout for connecting, and again for logging in. */
export const CONNECT_MS = 5_000;

/** After a failed connect, requests get the same error for this long instead of each trying to connect. */
const RECONNECT_DELAY_MS = 100;

/** Where a command can be sent: a connection, or one server of a `Cluster`. */
export interface Target {
  command(name: string, ...args: readonly Argument[]): Promise<unknown>;
}

/** An open connection of either kind. */
export interface Channel extends Target {
  /** The `ioredis` client, for the watchdog. */
  readonly client: unknown;
  /** Only in a Redis Cluster: the server that answered a command. */
  serverOf?(sent: Promise<unknown>): Target;
  /** Needed while commands are in flight. An idle channel lets the program exit, so programs need not close it. */
  keepProcessAlive(isNeeded: boolean): void;
  batchWrites?(): void;
  close(): Promise<void>;
}

/** The commands of an open connection. */
export interface Link extends Commands {
  /**
   * Returns commands that add each server that answers to the set. Commands without a key, such as `WAIT`, reach that server through
   * its entry, which is the same object for as long as the connection to it lasts.
   */
  noting(answered: Set<Commands>): Commands;
}

/** A store's connection to its Redis server. It is opened on demand, and again after it has closed. */
export abstract class RedisAccess implements AsyncDisposable {
  /** Names the server in messages, without a password. */
  abstract readonly label: string;
  abstract readonly isCluster: boolean;
  /** The latest connection, which may still be opening. */
  protected channel: Channel | undefined;
  readonly #warnings = new WarningFilter();
  #commands: Promise<Link> | undefined;

  /** Changes with each new connection, which may reach another server. */
  get connection(): unknown {
    return this.#commands;
  }

  /** Returns a channel on which commands arrive in order, or not at all. @throws RedisFailure */
  commands(): Promise<Link> {
    // The connection outlives the request that opens it, so it must not keep that trace.
    this.#commands ??= inEmptyContext(() => this.#dial());
    return this.#commands;
  }

  /** Uses `process.emitWarning`, because a store has no logger. Each message is emitted once, even across reconnects. */
  warn(message: string): void {
    if (!this.#warnings.allows(message)) return;
    process.emitWarning(`Redis ${this.label} keeps objects. ${message}`, { code: "ROLLCALL_REDIS" });
  }

  /** Closes the connection. The next use opens a new one. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.channel?.close();
  }

  /** @param onEnd to be called once, when a connection that had opened can no longer be used */
  protected abstract connect(onEnd: () => void): Promise<Channel>;

  async #dial(): Promise<Link> {
    const forget = () => {
      this.#commands = undefined;
    };
    try {
      return linkOf(await this.connect(forget), this.label);
    } catch (error) {
      realClock.after(RECONNECT_DELAY_MS, forget);
      throw error;
    }
  }
}

/** Access to the server at a URL. */
export class OwnConnection extends RedisAccess {
  readonly label: string;
  readonly isCluster = false;
  readonly #address: RedisAddress;
  readonly #tls: ConnectionOptions | undefined;
  readonly #resolver = new HostResolver(realClock, CONNECT_MS);

  constructor(address: RedisAddress, tls: ConnectionOptions | undefined) {
    super();
    this.label = address.text;
    this.#address = address;
    this.#tls = tls;
  }

  protected connect(onEnd: () => void): Promise<Channel> {
    const { text } = this.#address;
    return new Promise((resolve, reject) => {
      let isOpen = false;
      // Waits longer for a new address than leases do, because an attempt at an old one fails the requests.
      const find = (host: string) => this.#resolver.find(host, undefined, CONNECT_MS / 10);
      const connection = new RedisConnection(
        { address: this.#address, tls: this.#tls, silentMs: CONNECT_MS, isWatched: true, find },
        () => {
          withDeadline(CONNECT_MS, () => this.#handshake(connection)).then(
            () => {
              isOpen = true;
              resolve(connection);
            },
            (error: unknown) => {
              reject(error instanceof RedisFailure ? error : explain(error, text));
              void connection.close();
            },
          );
        },
        (reason) => {
          if (isOpen) onEnd();
          // Node.js ends its message with the address.
          reject(new RedisFailure(`Cannot connect to Redis ${text}: ${reason.replace(` ${text}`, "")}`));
        },
      );
      this.channel = connection;
    });
  }

  /** Logs in and names the connection. @throws RedisFailure if the server cannot be used */
  async #handshake(connection: RedisConnection): Promise<void> {
    const { databaseError, userError, warning } = await logIn(connection, this.#address);
    const error = userError ?? databaseError;
    if (error !== undefined) throw new RedisFailure(`Redis ${this.label} cannot be used. ${error}`);
    if (warning !== undefined) this.warn(warning);
    // The name only helps operators. Managed servers may forbid the command.
    await toResult(connection.command("CLIENT", "SETNAME", "rollcall-objects"));
  }
}

function linkOf(connection: Channel, label: string): Link {
  let inFlight = 0;
  connection.keepProcessAlive(false);
  const watchdog = new ConnectionWatchdog(connection.client);
  const commandsTo = (target: Target, onAnswer?: (server: Target) => void): Commands => ({
    async command(request, name, ...args) {
      watchdog.onSent(request, args);
      if (inFlight === 0) connection.keepProcessAlive(true);
      inFlight += 1;
      connection.batchWrites?.();
      try {
        const sent = target.command(name, ...args);
        const reply = await sent;
        onAnswer?.(connection.serverOf?.(sent) ?? connection);
        return reply;
      } catch (error) {
        const failure = explain(error, label);
        // After a failover, a new connection to the same address may reach the new primary.
        if (failure.code === "READONLY" || failure.code === "MASTERDOWN") void connection.close();
        throw failure;
      } finally {
        inFlight -= 1;
        if (inFlight === 0) connection.keepProcessAlive(false);
      }
    },
  });
  const servers = new WeakMap<Target, Commands>();
  return {
    ...commandsTo(connection),
    noting: (answered) =>
      commandsTo(connection, (server) =>
        answered.add(getOrCreate(servers, server, () => commandsTo(server))),
      ),
  };
}
