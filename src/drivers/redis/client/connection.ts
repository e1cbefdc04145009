import { isIP } from "node:net";
import * as ioredis from "ioredis";
import { HostResolver } from "../../../clients/host-resolver.ts";
import { causesOf } from "../../../clients/nats/first-successful.ts";
import { messageWithoutValue } from "../../../clients/options.ts";
import { messageOf, NotSupportedError } from "../../../kernel/errors/errors.ts";
import { afterActiveTime } from "../../../kernel/time/active-time.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { parseInfo } from "./info.ts";
import { type OpenSocket, openSocket, type SocketSettings } from "./socket.ts";

// ioredis subclasses `String`, which leaves its prototype in V8's dictionary mode: no string method in the process is inlined any
// more. Enumerating an object that inherits from it makes it fast again.
for (const _ in Object.create(String.prototype));

export type Redis = ioredis.Redis;

/** An argument of a Redis command. */
export type Argument = string | number | Uint8Array;

/** How long `close` waits for pending writes and for the server to hang up, so that a hung server cannot block it. */
const CLOSE_MS = 1_000;

/** The first byte of a TLS alert. A server that expects a handshake sends one, or just hangs up. */
const TLS_ALERT = 0x15;
const HUNG_UP = /ECONNRESET|EPIPE|closed the connection/;
const TRY_TLS = "before its first reply. If the server requires TLS, use rediss:// instead of redis://";

export interface ConnectionSettings extends Omit<SocketSettings, "find"> {
  /** If true, the caller detects unresponsive servers itself, and `silentMs` is only the connect timeout. */
  readonly isWatched?: boolean;
  /** Looks up the host with a resolver that outlives this connection. */
  readonly find?: SocketSettings["find"];
}

/**
 * A single TCP connection to one Redis server. `ioredis` can reconnect, queue commands while offline, and resend unanswered
 * commands. All of that is disabled, and each client is used for one connection only, so every command runs at most once.
 */
export class RedisConnection {
  readonly #client: ioredis.Redis;
  readonly #settings: ConnectionSettings;
  readonly #ended: Promise<void>;
  /** Undefined once it has been called. */
  #onEnd: ((reason: string) => void) | undefined;
  #lastError: string | undefined;
  /** True from the opening of a connection without TLS until the server's first byte. */
  #mayNeedTls = false;
  #isBatching = false;

  /** @param onOpen called when the server may be used. It must send the login at once. */
  constructor(settings: ConnectionSettings, onOpen: () => void, onEnd: (reason: string) => void) {
    checkVersion();
    this.#settings = settings;
    this.#onEnd = onEnd;
    const { address, silentMs } = settings;
    const find = settings.find ?? ((host) => new HostResolver(realClock, silentMs).find(host));
    let opened: OpenSocket | undefined;
    this.#client = new ioredis.Redis({
      host: address.host,
      port: address.port,
      Connector: connectorWith(async (signal) => {
        opened = await openSocket({ ...settings, find }, signal);
        return opened;
      }),
      protocol: 2,
      // Rollcall does the handshake and login itself, because `ioredis` would print its warnings to the console.
      disableClientInfo: true,
      enableReadyCheck: false,
      enableOfflineQueue: false,
      autoResendUnfulfilledCommands: false,
      autoResubscribe: false,
      maxRetriesPerRequest: 0,
      retryStrategy: () => null,
      reconnectOnError: null,
      ...(settings.isWatched === true ? {} : { socketTimeout: silentMs }),
      lazyConnect: true,
    });
    this.#client.on("error", (error: unknown) => {
      this.#lastError ??= [...new Set(causesOf(error).map(messageWithoutValue))].join(", ");
    });
    this.#client.once("ready", () => (opened === undefined ? onOpen() : this.#onReady(opened, onOpen)));
    this.#ended = new Promise((resolve) => {
      this.#client.once("end", () => {
        resolve();
        const reason = this.#lastError ?? "the server closed the connection";
        this.#end(this.#mayNeedTls && HUNG_UP.test(reason) ? `${reason} ${TRY_TLS}` : reason);
      });
    });
    // The promise rejects when the connection ends, which the `end` event reports too.
    this.#client.connect().catch(() => undefined);
  }

  /** The `ioredis` client, exposed only to monitor its socket and command queue. */
  get client(): unknown {
    return this.#client;
  }

  /**
   * Sends a command immediately. Rejects with the server's error, or if the connection ends before the reply. Strings in the
   * reply are Buffers.
   */
  command(name: string, ...args: readonly Argument[]): Promise<unknown> {
    return this.#client.callBuffer(name, args as (string | Buffer | number)[]);
  }

  /**
   * Batches all commands of this tick into one socket write. For many small commands, separate writes would cost more than
   * everything else.
   */
  batchWrites(): void {
    if (this.#isBatching) return;
    this.#isBatching = true;
    const { stream } = this.#client;
    stream.cork();
    process.nextTick(() => {
      this.#isBatching = false;
      stream.uncork();
    });
  }

  /** Sets whether the connection keeps the OS process alive. Initially it does. */
  keepProcessAlive(isNeeded: boolean): void {
    if (isNeeded) this.#client.stream.ref();
    else this.#client.stream.unref();
  }

  /** Sends what is pending, then hangs up. Resolves when the socket is gone. Idempotent. */
  close(): Promise<void> {
    this.#mayNeedTls = false;
    this.#client.disconnect();
    return this.#ended;
  }

  #onReady(opened: OpenSocket, onOpen: () => void): void {
    const { address } = this.#settings;
    const { host, ip, socket } = opened;
    this.#mayNeedTls = !address.tls;
    socket.prependOnceListener("data", (chunk: Buffer) => {
      if (this.#mayNeedTls && chunk[0] === TLS_ALERT) this.#fail(`the server sent a TLS alert ${TRY_TLS}`);
      this.#mayNeedTls = false;
    });
    if (host.isRemembered) {
      this.#identify()
        .then((runId) => host.admit(ip, runId))
        .then(
          () => socket.writable && onOpen(),
          (error: unknown) => this.#fail(messageOf(error)),
        );
      return;
    }
    onOpen();
    if (isIP(address.host) === 0) void this.#askInfo().then((info) => host.admit(ip, runIdOf(info)));
  }

  /** Returns the id of the server's process. Sends the password only if the server does not tell without it. */
  async #identify(): Promise<string | undefined> {
    const { address, silentMs } = this.#settings;
    const { password, user } = address;
    const cancel = afterActiveTime(realClock, silentMs, () => this.#fail(`no answer within ${silentMs} ms`));
    let info = await this.#askInfo();
    if (password !== undefined && /^NO(?:AUTH|PERM)/.test(info.error ?? "")) {
      void toResult(this.command("AUTH", ...(user === undefined ? [] : [user]), password));
      info = await this.#askInfo();
    }
    cancel();
    return runIdOf(info);
  }

  #askInfo(): Promise<CommandResult> {
    return toResult(this.command("INFO", "server"));
  }

  #fail(reason: string): void {
    this.#client.stream.destroy();
    this.#end(reason);
  }

  #end(reason: string): void {
    const onEnd = this.#onEnd;
    this.#onEnd = undefined;
    onEnd?.(reason);
  }
}

function runIdOf({ answer }: CommandResult): string | undefined {
  return parseInfo(String(answer)).get("run_id");
}

/** Gives `ioredis` a socket that is already connected. */
function connectorWith(open: (signal: AbortSignal) => Promise<OpenSocket>) {
  return class extends ioredis.AbstractConnector {
    readonly #closing = new AbortController();

    constructor() {
      super(CLOSE_MS);
    }

    async connect() {
      this.stream = (await open(this.#closing.signal)).socket;
      if (this.#closing.signal.aborted) this.stream.destroy();
      return this.stream;
    }

    override disconnect(): void {
      this.#closing.abort();
      super.disconnect();
    }
  };
}

/** Before 5.4, ioredis ignores `socketTimeout`, so a hung server would go unnoticed. Version 6 has the option `protocol`. */
function checkVersion(): void {
  const { defaultOptions, prototype } = Object(ioredis.Redis);
  if (defaultOptions?.protocol === undefined && prototype?.setSocketTimeout === undefined)
    throw new NotSupportedError(
      "This version of ioredis is too old for Rollcall. Install ioredis 5.4 or later.",
    );
}

/** True if the server sent this error. The name is not enough, because ioredis 5 takes it from a class that minifiers rename. */
export function isReplyError(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  // A user's client may come from another copy of ioredis. Every copy attaches the command, and a reply starts with a code.
  if ("command" in error && /^[A-Z]+ /.test(error.message)) return true;
  return error.name === "ReplyError" || error instanceof ioredis.ReplyError;
}

interface CommandResult {
  readonly answer?: unknown;
  readonly error?: string;
  /** True if the error is a reply from the server. Otherwise the connection has ended, or is about to. */
  readonly isAnswer?: boolean;
}

/**
 * Converts a command's promise to a result, and never rejects. Keeps only an error's message, because `ioredis` attaches the
 * command, including any password.
 */
export function toResult(answer: Promise<unknown>): Promise<CommandResult> {
  return answer.then(
    (value): CommandResult => ({ answer: value }),
    (error: unknown): CommandResult => ({
      error: messageOf(error),
      isAnswer: isReplyError(error),
    }),
  );
}
