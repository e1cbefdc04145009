import { HostResolver } from "../../../clients/host-resolver.ts";
import { messageOf } from "../../../kernel/errors/errors.ts";
import { redact } from "../../../kernel/errors/redact.ts";
import { WarningFilter } from "../../../kernel/logging/warning-filter.ts";
import type { Cancel } from "../../../kernel/time/clock.ts";
import { type LinkDependencies, type LinkHandlers, ReconnectBackoff } from "../../../lease/link.ts";
import type { LeaseReply, LeaseRequest } from "../../../lease/requests.ts";
import { type Argument, type ConnectionSettings, RedisConnection, toResult } from "../client/connection.ts";
import { COPIED_DATA, isCopied } from "./copied-data.ts";
import { handshake, look, refusedFor } from "./handshake.ts";
import { SCRIPT, SCRIPT_SHA } from "./script/script.ts";
import { SilenceTimer } from "./silence-timer.ts";
import { argumentsOf, decodeReply, type ItemPacker } from "./wire.ts";

/** Reconnect backoff, in milliseconds. Random, with a cap that doubles from `first` to `last`. Retries never stop. */
const REDIAL_MS = { first: 100, last: 3_000 } as const;

/** Interval between checks that a server is still suitable, in milliseconds. Its memory can fill up and its settings can change. */
const CHECK_EVERY_MS = 60_000;

/** The store's settings that a link needs, including the arguments passed to the script with every request. */
interface LinkSettings extends ConnectionSettings {
  /** The Redis key of this store's state. */
  readonly stateKey: string;
  readonly ttlMs: number;
  readonly acceptReplicas: boolean;
  /** True if the store has no other server. */
  readonly isAlone: boolean;
  /** Rounded up. */
  readonly guardMs: number;
  /** The server list, the settings and this server's index. Each request carries only the `digest` of this string. */
  readonly configuration: string;
  readonly digest: string;
  /** A globally unique string. */
  readonly nonce: string;
  readonly packer: ItemPacker;
}

interface RedisLinkHandlers extends LinkHandlers {
  /**
   * @returns the address of another configured server that is the same process. If there is none, records `process` for this one.
   */
  sameAs(process: string): string | undefined;
}

interface OpenConnection {
  readonly connection: RedisConnection;
  readonly silence: SilenceTimer;
  /** True while the script is being reloaded because the server lost it. */
  isLoading: boolean;
}

interface SentRequest {
  readonly id: number;
  readonly request: LeaseRequest;
  readonly args: readonly Argument[];
}

/**
 * The connection to one Redis server. Reconnects when it is lost.
 *
 * A silent connection may be dead (a firewall forgot it) or only stalled. Closing a stalled one would put a handshake before the
 * renewal that saves the leases. So the link dials beside it, and keeps whichever connection answers first.
 */
export class RedisLink {
  readonly #dependencies: LinkDependencies;
  readonly #settings: LinkSettings;
  readonly #handlers: RedisLinkHandlers;
  /** All connections that have not ended, including those that are closing. */
  readonly #connections = new Set<RedisConnection>();
  /** The connections that are being set up. The first to pass the handshake becomes the open one. */
  readonly #candidates = new Set<RedisConnection>();
  /** Why the link closed a candidate. */
  readonly #refusals = new WeakMap<RedisConnection, string>();
  #open: OpenConnection | undefined;
  readonly #redial: ReconnectBackoff;
  readonly #resolver: HostResolver;
  /** What the script is told about this link, up to the number that makes the nonce unique. */
  readonly #identity: string;
  #requestCount = 0;
  /** Prevents the same warning from being repeated at each reconnect attempt. */
  readonly #warnings = new WarningFilter();
  /** Warnings from the last check of a usable server. Each is reported once for as long as its cause persists. */
  #knownWarnings: readonly string[] = [];
  #cancelCheck: Cancel = () => undefined;

  constructor(settings: LinkSettings, needs: LinkDependencies, handlers: RedisLinkHandlers) {
    const { acceptReplicas, digest, guardMs, isAlone, nonce, ttlMs } = settings;
    this.#identity = [digest, ttlMs, guardMs, acceptReplicas, isAlone, nonce].join("\0");
    this.#settings = settings;
    this.#dependencies = needs;
    this.#redial = new ReconnectBackoff(needs, REDIAL_MS, settings.ttlMs);
    this.#resolver = new HostResolver(needs.clock, settings.silentMs);
    this.#handlers = handlers;
    this.#dial();
    handlers.onConnecting();
  }

  send(id: number, request: LeaseRequest): void {
    const open = this.#open;
    if (open === undefined) return;
    const { configuration, packer, stateKey } = this.#settings;
    this.#requestCount += 1;
    const link = `${this.#identity}.${this.#requestCount}`;
    const args = [1, stateKey, ...argumentsOf(request, link, configuration, packer)];
    this.#execute(open, { id, request, args }, "EVALSHA", SCRIPT_SHA);
  }

  async close(): Promise<void> {
    this.#dropOpen();
    this.#stopDialing();
    await Promise.all([...this.#connections].map((connection) => connection.close()));
  }

  #dial(): void {
    // The old address may stay silent for longer than a lease lasts, so dial the new one beside it.
    const onMoved = (): void => {
      if (this.#candidates.has(connection) && this.#candidates.size === 1) this.#dial();
    };
    const connection: RedisConnection = new RedisConnection(
      { ...this.#settings, find: (host) => this.#resolver.find(host, onMoved) },
      () => void this.#handshake(connection),
      (reason) => this.#onClosed(connection, reason),
    );
    this.#connections.add(connection);
    this.#candidates.add(connection);
  }

  #stopDialing(): void {
    this.#redial.stop();
    this.#redial.reset();
    if (this.#candidates.size === 0) return;
    for (const candidate of this.#candidates) void candidate.close();
    this.#candidates.clear();
  }

  #dropOpen(): void {
    this.#cancelCheck();
    this.#open?.silence.stop();
    this.#open = undefined;
  }

  #adopt(connection: RedisConnection): void {
    if (this.#open !== undefined) {
      void this.#open.connection.close();
      this.#dropOpen();
      this.#handlers.onDisconnected();
    }
    // The handler may have closed the link.
    if (!this.#candidates.delete(connection)) return;
    this.#stopDialing();
    this.#scheduleCheck(connection);
    const silence = new SilenceTimer(this.#dependencies.clock, this.#settings.silentMs, () => this.#dial());
    this.#open = { connection, silence, isLoading: false };
    this.#handlers.onConnected();
  }

  async #handshake(connection: RedisConnection): Promise<void> {
    const greeting = await handshake(connection, this.#settings, this.#dependencies.clientName, () => {
      if (this.#open === undefined && this.#candidates.has(connection)) this.#handlers.onConnecting();
    });
    if (!this.#candidates.has(connection)) return;
    if (greeting.kind === "refused") return this.#refuse(connection, greeting.message);
    const same = this.#handlers.sameAs(greeting.process);
    if (same !== undefined) {
      const message = `This is the same server as ${same}, so both fail together. Use a separate server for each address.`;
      return this.#refuse(connection, message);
    }
    this.#onSuitable(greeting.warnings);
    this.#adopt(connection);
  }

  #refuse(connection: RedisConnection, message: string): void {
    this.#refusals.set(connection, message);
    this.#warn(message);
    void connection.close();
    this.#connectFailed(message);
  }

  #connectFailed(message: string): void {
    this.#handlers.onConnectFailed(`Redis ${this.#settings.address.text}: ${message}`);
  }

  #scheduleCheck(connection: RedisConnection): void {
    this.#cancelCheck = this.#dependencies.clock.after(CHECK_EVERY_MS, () => void this.#recheck(connection));
  }

  async #recheck(connection: RedisConnection): Promise<void> {
    const seen = await look(connection, this.#settings.acceptReplicas);
    if (this.#open?.connection !== connection) return;
    if (seen.kind === "ready") {
      this.#onSuitable(seen.warnings);
      this.#scheduleCheck(connection);
    } else {
      this.#warn(seen.message);
      void connection.close();
    }
  }

  #onClosed(connection: RedisConnection, reason: string): void {
    this.#connections.delete(connection);
    const wasOpen = this.#open?.connection === connection;
    if (!wasOpen && !this.#candidates.delete(connection)) return;
    // With candidates, the server had gone silent. It is then unlikely to answer the next attempt.
    const wasAnswering = wasOpen && this.#candidates.size === 0;
    if (wasOpen) {
      this.#dropOpen();
      this.#stopDialing();
    }
    // Several connections may end in a row. One attempt follows them.
    this.#redial.stop();
    this.#redial.schedule(() => {
      this.#dial();
      if (wasAnswering) this.#handlers.onConnecting();
    });
    if (wasOpen) {
      this.#handlers.onDisconnected();
      return;
    }
    if (this.#warnings.isEmpty) this.#warn(`Cannot connect, and will keep trying: ${reason}`);
    const cause = redact(reason, this.#settings.address.password).replace(/\.$/, "");
    this.#connectFailed(this.#refusals.get(connection) ?? `Cannot connect: ${cause}.`);
  }

  #execute(open: OpenConnection, sent: SentRequest, command: string, script: string): void {
    const { args, id, request } = sent;
    const sentMs = open.silence.sent();
    void toResult(open.connection.command(command, script, ...args)).then(({ answer, error, isAnswer }) => {
      // The connection is closed or closing. The outcome of the request is unknown, so no reply is reported.
      if (this.#open !== open || isAnswer === false) return;
      open.silence.answered(sentMs);
      this.#stopDialing();
      if (error?.startsWith("NOSCRIPT") === true) this.#reloadScript(open, sent);
      else if (error !== undefined) this.#fail(open, id, error);
      else this.#reply(id, decoded(answer, request));
    });
  }

  #reply(id: number, reply: LeaseReply): void {
    const { key, text } = this.#settings.address;
    if (reply.kind === "misconfigured" && isCopied(reply.theirs, key)) {
      this.#warn(`${COPIED_DATA}.`);
      this.#handlers.onReply(id, { kind: "failed", message: `Redis ${text}: ${COPIED_DATA}` });
    } else this.#handlers.onReply(id, reply);
  }

  /**
   * Reloads the script after it was deleted (`SCRIPT FLUSH`). This request was not executed, so it can be resent. But requests
   * must execute in order, and later ones that are in flight may succeed because another node reloaded the script. In that case,
   * this request fails instead.
   */
  #reloadScript(open: OpenConnection, sent: SentRequest): void {
    if (open.silence.inFlight === 0) {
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
    // Strip the position in the script, which means nothing to users. Redis 6 puts it first, and later versions last.
    const message = error.replace(/^@user_script: \d+: -| script: \w{40}, on @.*$/, "");
    this.#warn(
      message.startsWith("MISCONF")
        ? refusedFor(message).message
        : `The server answered with an error: ${message}`,
    );
    this.#handlers.onReply(id, { kind: "failed", message });
    // The server has become a replica, or has got one. Reconnect, so that the connection check reports it.
    if (/READONLY|HASREPLICAS/.test(error)) void open.connection.close();
  }

  #onSuitable(warnings: readonly string[]): void {
    // Allow a request error to be reported again if it persists.
    this.#warnings.clear();
    for (const warning of warnings) if (!this.#knownWarnings.includes(warning)) this.#emitWarning(warning);
    this.#knownWarnings = warnings;
  }

  #warn(message: string): void {
    if (this.#warnings.allows(message)) this.#emitWarning(message);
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
