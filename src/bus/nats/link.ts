import { createConnection, type OnReadOpts, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import type { Authenticator } from "nats";
import {
  LoginError,
  type NatsMessage,
  type NatsServerInfo,
  ServerRefusal,
} from "../../clients/nats/client.ts";
import { ConnectionClosed } from "../../clients/nats/first-successful.ts";
import { NOT_NATS, ServerReader, type ServerSink } from "../../clients/nats/server-reader.ts";
import {
  explainTls,
  isHandshakeFirst,
  isTlsRequired,
  negotiateTls,
  type TlsSetting,
  tlsOptionsFor,
} from "../../clients/nats/tls.ts";
import { IS_NODE } from "../../kernel/environment/runtime.ts";
import { afterActiveTime } from "../../kernel/time/active-time.ts";
import type { Cancel, Clock } from "../../kernel/time/clock.ts";
import { isRecord } from "../../kernel/validation/unknown-fields.ts";
import { plainView } from "../../kernel/values/msgpack.ts";
import { WriteBuffer } from "../write-buffer.ts";
import type { Announcement } from "./server-list.ts";

/**
 * A login in which the server proves itself too. The link sends nothing else until it resolves.
 * @param ask sends a command, and resolves with the server's latest INFO when the server has processed it
 */
export type MutualLogin = (
  socket: Socket,
  greeting: unknown,
  ask: (command: string) => Promise<unknown>,
) => Promise<void>;

interface LinkOptions {
  /** The address to connect to: an IP address, unless the host name could not be resolved. */
  readonly address: string;
  readonly port: number;
  /** The server's certificate must be valid for one of these. */
  readonly certificateNames: readonly [string, ...string[]];
  /** The one of them that came from an unencrypted greeting. */
  readonly unverifiedName: string | undefined;
  readonly clientName: string;
  readonly authenticator: Authenticator | undefined;
  readonly mutualLogin?: MutualLogin | undefined;
  readonly tls: TlsSetting;
  /** Timeout for each step of the handshake: the greeting and the login. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Resolves if the server that has sent its greeting may be used. */
  admit(serverId: string | undefined): Promise<void>;
  /** Called when the server has sent its greeting. If it throws, the link ends without logging in. */
  onGreeted(serverId: string | undefined): void;
}

interface LinkHandlers {
  onMessage(sid: number, message: NatsMessage): void;
  subjectOf?: ServerSink["subjectOf"];
  onInfo(info: NatsServerInfo): void;
  /** Called when the server sends an error. If the error ends the connection, `onEnd` follows. */
  onRefusal(error: ServerRefusal): void;
  onEnd(): void;
}

interface Deferred {
  resolve(): void;
  reject(error: Error): void;
}

/** Once this many bytes are buffered, they are sent without waiting for the end of the turn. */
const FLUSH_BYTES = 65_536;
/** Consecutive reads share a buffer of this size until too little of it is left. */
const READ_BYTES = 65_536;
const MIN_READ_BYTES = 16_384;
const PING = "PING\r\n";
const HEADER_CODE = /^NATS\/1\.0\s+(\d{3})/;
const NO_HANDLERS: LinkHandlers = { onMessage() {}, onInfo() {}, onRefusal() {}, onEnd() {} };

/** One connection to one NATS server. It never reconnects: the caller opens a new link instead. */
export class Link implements ServerSink {
  readonly #options: LinkOptions;
  #reader = new ServerReader(this);
  readonly #out = new WriteBuffer();
  readonly #pongs: Deferred[] = [];
  #handlers = NO_HANDLERS;
  #socket: Socket | TLSSocket;
  #info: NatsServerInfo | undefined;
  #announcement: Announcement = "plain";
  #isSending = false;
  #hasEnded = false;
  #bytesRead = 0;
  /** The handshake step that is being awaited. */
  #step: Deferred | undefined;
  /** The reason to report when the connection ends: the last socket error or server error. */
  #reason: Error = new ConnectionClosed("the server closed the connection");

  private constructor(plan: LinkOptions) {
    this.#options = plan;
    const target = { host: plan.address, port: plan.port };
    // Only Node.js can start TLS on a socket that has `onread`, and the server may yet ask for TLS.
    const needsStream = plan.tls || !IS_NODE;
    this.#socket = createConnection(needsStream ? target : { ...target, onread: this.#directReadOptions() });
  }

  /**
   * Resolves when the server has accepted the login. On failure, releases all resources and rejects with the signal's reason, a
   * `ServerRefusal`, a `TlsError`, or the underlying error.
   */
  static async open(plan: LinkOptions): Promise<Link> {
    const link = new Link(plan);
    const onAbort = (): void => link.#end(new Error("the attempt was aborted"));
    plan.signal.addEventListener("abort", onAbort, { once: true });
    try {
      await link.#awaitGreeting();
      await link.#logIn();
      return link;
    } catch (error) {
      link.#end(error instanceof Error ? error : new Error(String(error)));
      throw explainTls(error);
    } finally {
      plan.signal.removeEventListener("abort", onAbort);
    }
  }

  /** The server's latest INFO. */
  get info(): NatsServerInfo | undefined {
    return this.#info;
  }

  /** How `info` has arrived. */
  get announcement(): Announcement {
    return this.#announcement;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  get bytesRead(): number {
    return this.#bytesRead;
  }

  /** Sets the handlers. Call this in the same turn in which the link opened, so that no event is missed. */
  attach(handlers: LinkHandlers): void {
    this.#handlers = handlers;
  }

  /** Buffers a command. All commands of one turn are sent together. */
  command(line: string): void {
    if (this.#hasEnded) return;
    this.#out.utf8Line(line);
    this.#sendSoon();
  }

  /** Buffers a `PUB` command. */
  publish(subject: string, body: Uint8Array, reply?: string): void {
    if (this.#hasEnded) return;
    const out = this.#out;
    out.shortText("PUB ");
    out.shortText(subject);
    if (reply !== undefined) out.shortText(` ${reply}`);
    out.endLineWith(body.length);
    out.body(body);
    this.#sendSoon();
  }

  #sendSoon(): void {
    if (this.#out.length >= FLUSH_BYTES) this.writeNow();
    else if (!this.#isSending) {
      this.#isSending = true;
      // Do not use `queueMicrotask`: tests replace it with a fake that would never send.
      void Promise.resolve().then(() => this.writeNow());
    }
  }

  /** Resolves when the server has processed all earlier commands. Rejects if the connection ends. */
  ping(): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#hasEnded) {
        reject(this.#reason);
        return;
      }
      this.#pongs.push({ resolve, reject });
      this.command(PING);
    });
  }

  /** Pauses reading until the end of the turn. Otherwise libuv reads a busy socket up to 32 times in a row. */
  readLater(): void {
    this.#socket.pause();
    this.#options.clock.endOfTurn(() => this.#socket.resume());
  }

  /** Closes immediately and drops pending output. */
  destroy(): void {
    this.#end(new Error("the connection was closed"));
  }

  onInfo(json: string): void {
    const info: unknown = JSON.parse(json);
    if (!isServerInfo(info)) throw new Error(NOT_NATS);
    const isFirst = this.#info === undefined;
    this.#info = info;
    if (this.#announcement === "greeting") this.#announcement = "encrypted";
    if (isFirst) this.#step?.resolve();
    else this.#handlers.onInfo(info);
  }

  onMessage(subject: string, sid: number, headerBytes: number, body: Uint8Array): void {
    if (headerBytes === 0) {
      this.#handlers.onMessage(sid, { subject, data: body });
      return;
    }
    const code = Number(
      HEADER_CODE.exec(Buffer.from(body.subarray(0, headerBytes)).toString("latin1"))?.[1] ?? 0,
    );
    this.#handlers.onMessage(sid, { subject, data: body.subarray(headerBytes), headers: { code } });
  }

  subjectOf(sid: number): string | undefined {
    return this.#handlers.subjectOf?.(sid);
  }

  onPing(): void {
    this.command("PONG\r\n");
  }

  onPong(): void {
    this.#pongs.shift()?.resolve();
  }

  onError(errorText: string): void {
    const refusal = new ServerRefusal(errorText);
    this.#reason = refusal;
    if (this.#step === undefined) this.#handlers.onRefusal(refusal);
    else this.#end(refusal);
  }

  /** Waits for the INFO line, and sets up TLS if either side requires it. */
  async #awaitGreeting(): Promise<void> {
    const { tls, signal, timeoutMs } = this.#options;
    const silence = `no answer within ${timeoutMs} ms`;
    this.#socket.setNoDelay(true);
    if (signal.aborted) throw signal.reason;
    if (isHandshakeFirst(tls)) {
      await this.#runStep(silence, () => this.#onceOpen("connect"));
      await this.#encrypt();
    }
    await this.#runStep(silence, () => this.#listen());
    await this.#runStep(`its address was not confirmed within ${timeoutMs} ms`, (step) => {
      this.#options.admit(this.#info?.server_id).then(step.resolve, step.reject);
    });
    this.#options.onGreeted(this.#info?.server_id);
    if (isHandshakeFirst(tls) || !negotiateTls(tls, this.#info)) return;
    await this.#encrypt();
    this.#listen();
  }

  async #logIn(): Promise<void> {
    const { clientName, mutualLogin } = this.#options;
    const headers = this.#info?.headers === true;
    const options = {
      protocol: 1,
      lang: "rollcall",
      version: "1",
      name: clientName,
      verbose: false,
      pedantic: false,
      echo: false,
      headers,
      no_responders: headers,
      tls_required: isTlsRequired(this.#options.tls),
      ...this.#credentials(),
    };
    const connect = `CONNECT ${JSON.stringify(options)}\r\n`;
    if (mutualLogin === undefined) await this.#ask(connect);
    else {
      await mutualLogin(this.#socket, this.#info, (command) => this.#ask(command));
      this.command(connect);
    }
  }

  async #ask(command: string): Promise<NatsServerInfo | undefined> {
    this.command(command);
    await this.#runStep(`no answer to the login within ${this.#options.timeoutMs} ms`, (step) => {
      this.ping().then(step.resolve, step.reject);
    });
    return this.#info;
  }

  #credentials(): object {
    try {
      return this.#options.authenticator?.(this.#info?.nonce) ?? {};
    } catch (cause) {
      throw new LoginError(`cannot read the credentials: ${String(cause)}`, { cause });
    }
  }

  async #encrypt(): Promise<void> {
    const { certificateNames, tls, timeoutMs, unverifiedName } = this.#options;
    const options = await tlsOptionsFor(tls, certificateNames, unverifiedName);
    const plain = this.#socket;
    // The plain socket may still emit an error, which would be thrown without a listener. The TLS socket reports it too.
    plain.removeAllListeners().on("error", () => undefined);
    // Reset the parser. An attacker on the path could have injected a partial line, which the encrypted data would complete.
    this.#reader = new ServerReader(this);
    await this.#runStep(`no TLS handshake within ${timeoutMs} ms`, () => {
      this.#socket = connectTls({ socket: plain, ...options });
      this.#onceOpen("secureConnect");
    });
    this.#announcement = "greeting";
  }

  #onceOpen(event: "connect" | "secureConnect"): void {
    this.#watchEnd();
    this.#socket.once(event, () => this.#step?.resolve());
  }

  #listen(): void {
    this.#watchEnd();
    this.#socket.on("data", (chunk: Buffer) => this.#read(chunk));
  }

  /** Reads unencrypted data directly, bypassing the socket's stream, which allocates a full-size buffer for every read. */
  #directReadOptions(): OnReadOpts {
    let room: Uint8Array = new Uint8Array(0);
    return {
      buffer: () => {
        if (room.length < MIN_READ_BYTES) room = plainView(Buffer.allocUnsafe(READ_BYTES));
        return room;
      },
      callback: (length) => {
        const chunk = room.subarray(0, length);
        room = room.subarray(length);
        this.#read(chunk);
        return true;
      },
    };
  }

  #read(chunk: Uint8Array): void {
    this.#bytesRead += chunk.length;
    try {
      this.#reader.push(chunk);
    } catch (error) {
      this.#end(error instanceof Error ? error : new Error(String(error)));
    }
  }

  #watchEnd(): void {
    this.#socket.removeAllListeners("error").removeAllListeners("close");
    // An error sent by the server explains more than the socket error that follows it.
    this.#socket.on("error", (error) => {
      if (!(this.#reason instanceof ServerRefusal)) this.#reason = error;
    });
    this.#socket.on("close", () => this.#end(this.#reason));
  }

  /** Runs one handshake step. Fails if the connection ends or the step times out. */
  async #runStep(timeoutMessage: string, begin: (step: Deferred) => void): Promise<void> {
    const { clock, timeoutMs } = this.#options;
    // A server at its connection limit sends an error right after its greeting.
    if (this.#hasEnded) throw this.#reason;
    let cancel: Cancel = () => undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        cancel = afterActiveTime(clock, timeoutMs, () => this.#end(new Error(timeoutMessage)));
        this.#step = { resolve, reject };
        begin(this.#step);
      });
    } finally {
      cancel();
      this.#step = undefined;
    }
  }

  writeNow(): void {
    this.#isSending = false;
    if (this.#hasEnded || this.#out.length === 0) return;
    this.#socket.write(this.#out.take());
  }

  #end(reason: Error): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#reason = reason;
    this.#reader.close();
    this.#socket.removeAllListeners().on("error", () => undefined);
    this.#socket.destroy();
    this.#step?.reject(reason);
    for (const pong of this.#pongs.splice(0)) pong.reject(reason);
    this.#handlers.onEnd();
  }
}

function isServerInfo(value: unknown): value is NatsServerInfo {
  return (
    isRecord(value) && typeof value["server_id"] === "string" && typeof value["max_payload"] === "number"
  );
}
