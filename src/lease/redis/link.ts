import type { Argument } from "../../clients/redis/connection.ts";
import { type ConnectionSettings, RedisConnection, toResult } from "../../clients/redis/connection.ts";
import type { Cancel } from "../../kernel/clock.ts";
import { messageOf } from "../../kernel/errors.ts";
import { type LinkDependencies, type LinkHandlers, ReconnectBackoff } from "../link.ts";
import type { LeaseReply, LeaseRequest } from "../requests.ts";
import { handshake, look, refusedFor } from "./handshake.ts";
import { SCRIPT, SCRIPT_SHA } from "./script/script.ts";
import { argumentsOf, decodeReply } from "./wire.ts";

/** Reconnect backoff, in milliseconds. Random, with a cap that doubles from `first` to `last`. Retries never stop. */
const REDIAL_MS = { first: 100, last: 3_000 } as const;

/** Interval between checks that a server is still suitable, in milliseconds. Its memory can fill up and its settings can change. */
const CHECK_EVERY_MS = 60_000;

/** The store's settings that a link needs, including the arguments passed to the script with every request. */
interface LinkSettings extends ConnectionSettings {
  /** The Redis key of this store's state. */
  readonly stateKey: string;
  readonly ttlMs: number;
  /** Rounded up. */
  readonly guardMs: number;
  /** The server list, the settings and this server's index. Each request carries only the `digest` of this string. */
  readonly configuration: string;
  readonly digest: string;
  /** A globally unique string. */
  readonly nonce: string;
}

interface RedisLinkHandlers extends LinkHandlers {
  /**
   * @returns the address of another configured server that is the same process. If there is none, records `process` for this one.
   */
  sameAs(process: string): string | undefined;
}

interface OpenConnection {
  readonly connection: RedisConnection;
  /** Number of requests sent and not yet answered. */
  inFlight: number;
  /** True while the script is being reloaded because the server lost it. */
  isLoading: boolean;
}

interface SentRequest {
  readonly id: number;
  readonly request: LeaseRequest;
  readonly args: readonly Argument[];
}

/** The connection to one Redis server. Reconnects when it is lost. */
export class RedisLink {
  readonly #dependencies: LinkDependencies;
  readonly #settings: LinkSettings;
  readonly #handlers: RedisLinkHandlers;
  /** The current connection, which may still be connecting. */
  #connection: RedisConnection | undefined;
  #open: OpenConnection | undefined;
  readonly #redial: ReconnectBackoff;
  #requestCount = 0;
  /** Prevents the same warning from being repeated at each reconnect attempt. */
  #lastWarning = "";
  /** Warnings from the last check of a usable server. Each is reported once for as long as its cause persists. */
  #knownWarnings: readonly string[] = [];
  #cancelCheck: Cancel = () => undefined;
  #isClosed = false;

  constructor(settings: LinkSettings, needs: LinkDependencies, handlers: RedisLinkHandlers) {
    this.#settings = settings;
    this.#dependencies = needs;
    this.#redial = new ReconnectBackoff(needs, REDIAL_MS, settings.ttlMs);
    this.#handlers = handlers;
    this.#dial();
  }

  send(id: number, request: LeaseRequest): void {
    const open = this.#open;
    if (open === undefined) return;
    const { configuration, digest, guardMs, nonce, stateKey, ttlMs } = this.#settings;
    this.#requestCount += 1;
    const requestArgs = argumentsOf(request, configuration);
    const args = [
      1,
      stateKey,
      request.kind,
      digest,
      ttlMs,
      guardMs,
      `${nonce}.${this.#requestCount}`,
      ...requestArgs,
    ];
    this.#execute(open, { id, request, args }, "EVALSHA", SCRIPT_SHA);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#open = undefined;
    this.#redial.stop();
    this.#cancelCheck();
    await this.#connection?.close();
  }

  #dial(): void {
    const connection = new RedisConnection(
      this.#settings,
      () => void this.#handshake(connection),
      (reason) => this.#onClosed(reason),
    );
    this.#connection = connection;
  }

  async #handshake(connection: RedisConnection): Promise<void> {
    const greeting = await handshake(connection, this.#settings.address, this.#dependencies.clientName);
    if (this.#isClosed || this.#connection !== connection) return;
    if (greeting.kind === "ready") {
      const same = this.#handlers.sameAs(greeting.process);
      if (same === undefined) {
        this.#lastWarning = "";
        this.#warnOfChanges(greeting.warnings);
        this.#scheduleCheck(connection);
        this.#redial.reset();
        this.#open = { connection, inFlight: 0, isLoading: false };
        this.#handlers.onConnected();
        return;
      }
      this.#warn(
        `This is the same server as ${same}, so both fail together. Use a separate server for each address.`,
      );
    } else {
      this.#warn(greeting.message);
    }
    void connection.close();
  }

  #scheduleCheck(connection: RedisConnection): void {
    this.#cancelCheck = this.#dependencies.clock.after(CHECK_EVERY_MS, () => void this.#recheck(connection));
  }

  async #recheck(connection: RedisConnection): Promise<void> {
    const seen = await look(connection);
    if (this.#isClosed || this.#connection !== connection) return;
    if (seen.kind === "ready") {
      // Allow a request error to be reported again if it persists.
      this.#lastWarning = "";
      this.#warnOfChanges(seen.warnings);
      this.#scheduleCheck(connection);
    } else {
      this.#warn(seen.message);
      void connection.close();
    }
  }

  #onClosed(reason: string): void {
    this.#cancelCheck();
    this.#connection = undefined;
    const wasOpen = this.#open !== undefined;
    this.#open = undefined;
    if (this.#isClosed) return;
    this.#redial.schedule(() => this.#dial());
    if (wasOpen) this.#handlers.onDisconnected();
    else if (this.#lastWarning === "") this.#warn(`Cannot connect, and will keep trying: ${reason}`);
  }

  #execute(open: OpenConnection, sent: SentRequest, command: string, script: string): void {
    const { args, id, request } = sent;
    open.inFlight += 1;
    void toResult(open.connection.command(command, script, ...args)).then(({ answer, error, isAnswer }) => {
      open.inFlight -= 1;
      // The connection is closed or closing. The outcome of the request is unknown, so no reply is reported.
      if (this.#open !== open || isAnswer === false) return;
      if (error?.startsWith("NOSCRIPT") === true) this.#reloadScript(open, sent);
      else if (error !== undefined) this.#fail(open, id, error);
      else this.#handlers.onReply(id, decoded(answer, request));
    });
  }

  /**
   * Reloads the script after it was deleted (`SCRIPT FLUSH`). This request was not executed, so it can be resent. But requests
   * must execute in order, and later ones that are in flight may succeed because another node reloaded the script. In that case,
   * this request fails instead.
   */
  #reloadScript(open: OpenConnection, sent: SentRequest): void {
    if (open.inFlight === 0) {
      this.#execute(open, sent, "EVAL", SCRIPT);
      return;
    }
    if (!open.isLoading) {
      open.isLoading = true;
      void toResult(open.connection.command("SCRIPT", "LOAD", SCRIPT)).then(() => {
        open.isLoading = false;
      });
    }
    this.#handlers.onReply(sent.id, {
      kind: "failed",
      message: "the server had lost the lease script, which was loaded again",
    });
  }

  #fail(open: OpenConnection, id: number, error: string): void {
    // Strip the suffix "script: …, on @user_script:62.", which means nothing to users.
    const message = error.replace(/ script: \w{40}, on @.*$/, "");
    this.#warn(
      message.startsWith("MISCONF")
        ? refusedFor(message).message
        : `The server answered with an error: ${message}`,
    );
    this.#handlers.onReply(id, { kind: "failed", message });
    // The server has become a replica. Reconnect, so that the connection check reports it.
    if (error.includes("READONLY")) void open.connection.close();
  }

  #warnOfChanges(warnings: readonly string[]): void {
    for (const warning of warnings) if (!this.#knownWarnings.includes(warning)) this.#emitWarning(warning);
    this.#knownWarnings = warnings;
  }

  #warn(message: string): void {
    if (message === this.#lastWarning) return;
    this.#lastWarning = message;
    this.#emitWarning(message);
  }

  #emitWarning(message: string): void {
    this.#handlers.onWarning(`Redis ${this.#settings.address.text}: ${message}`);
  }
}

function decoded(answer: unknown, request: LeaseRequest): LeaseReply {
  try {
    return decodeReply(answer, request);
  } catch (error) {
    return { kind: "failed", message: messageOf(error) };
  }
}
