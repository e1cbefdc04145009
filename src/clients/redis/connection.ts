import { isIP } from "node:net";
import type { ConnectionOptions } from "node:tls";
import { Redis } from "ioredis";
import { messageOf } from "../../kernel/errors.ts";
import type { RedisAddress } from "./address.ts";

/** An argument of a Redis command. */
export type Argument = string | number | Uint8Array;

/** How long a close waits for what is pending to be written, and then for the server to hang up too. A hung one must not hold it. */
const CLOSE_MS = 1_000;

export interface ConnectionSettings {
  readonly address: RedisAddress;
  readonly tls: ConnectionOptions | undefined;
  /** Commands that get no answer for so long end the connection. */
  readonly silentMs: number;
  /** The caller watches for silence itself, and `silentMs` only limits the dial. */
  readonly isWatched?: boolean;
}

/**
 * One TCP connection to one server, from dial to end. `ioredis` can reconnect, queue while it does, and send commands again that
 * it had no answer to. All of that is off, and a client is used for one connection only: what was sent on it is carried out
 * once, or not at all.
 */
export class RedisConnection {
  readonly #client: Redis;
  readonly #ended: Promise<void>;
  #lastError: string | undefined;
  #isGathering = false;

  /** @param onOpen the server took the connection; nothing has been said yet */
  constructor(settings: ConnectionSettings, onOpen: () => void, onEnd: (reason: string) => void) {
    const { address, silentMs, tls } = settings;
    const serverName = isIP(address.host) === 0 ? { servername: address.host.replace(/\.$/, "") } : {};
    this.#client = new Redis({
      host: address.host,
      port: address.port,
      family: address.family,
      ...(address.tls ? { tls: { ...serverName, ...tls } } : {}),
      protocol: 2,
      // The greeting is made by us, password included: the client would write to the console what it thinks of it.
      disableClientInfo: true,
      enableReadyCheck: false,
      enableOfflineQueue: false,
      autoResendUnfulfilledCommands: false,
      autoResubscribe: false,
      maxRetriesPerRequest: 0,
      retryStrategy: () => null,
      reconnectOnError: null,
      connectTimeout: silentMs,
      ...(settings.isWatched === true ? {} : { socketTimeout: silentMs }),
      disconnectTimeout: CLOSE_MS,
      lazyConnect: true,
    });
    this.#client.on("error", (error: unknown) => {
      this.#lastError ??= messageOf(error);
    });
    this.#client.once("ready", onOpen);
    this.#ended = new Promise((resolve) => {
      this.#client.once("end", () => {
        resolve();
        onEnd(this.#lastError ?? "the server closed the connection");
      });
    });
    // It rejects when the connection ends, which `end` tells too.
    this.#client.connect().catch(() => undefined);
  }

  /** Only to watch its socket and its queue. */
  get client(): unknown {
    return this.#client;
  }

  /**
   * Sends at once. Rejects with what the server says against it, or when the connection ends before the answer. Texts in the
   * answer are bytes.
   */
  command(name: string, ...args: readonly Argument[]): Promise<unknown> {
    return this.#client.callBuffer(name, args as (string | Buffer | number)[]);
  }

  /**
   * All that is sent in this turn of the event loop goes out in one piece. For many small commands at once: to write each by itself
   * takes longer than all the rest.
   */
  gather(): void {
    if (this.#isGathering) return;
    this.#isGathering = true;
    const { stream } = this.#client;
    stream.cork();
    process.nextTick(() => {
      this.#isGathering = false;
      stream.uncork();
    });
  }

  /** Whether the connection keeps this OS process alive. It does at first. */
  hold(isNeeded: boolean): void {
    if (isNeeded) this.#client.stream.ref();
    else this.#client.stream.unref();
  }

  /** Sends what is pending, then hangs up. Resolves when the socket is gone. Idempotent. */
  close(): Promise<void> {
    this.#client.disconnect();
    return this.#ended;
  }
}

interface Outcome {
  readonly answer?: unknown;
  readonly error?: string;
  /** The error is an answer of the server; else the connection has ended, or is about to. */
  readonly isAnswer?: boolean;
}

/** Never rejects. Only the message of an error is kept: the client puts the command beside it, password and all. */
export function outcome(answer: Promise<unknown>): Promise<Outcome> {
  return answer.then(
    (value): Outcome => ({ answer: value }),
    (error: unknown): Outcome => ({
      error: messageOf(error),
      isAnswer: error instanceof Error && error.name === "ReplyError",
    }),
  );
}
