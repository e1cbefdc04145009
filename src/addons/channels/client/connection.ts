import { LongPoll, Socket } from "phoenix";
import {
  ATTEMPT_MS,
  backoffMs,
  FIRST_ATTEMPT_MS,
  HEARTBEAT_MS,
  STABLE_MS,
  stopwatch,
  Timer,
} from "./timing.ts";
import type { ConnectOptions } from "./types.ts";

export interface Frame {
  readonly join_ref: string | null;
  readonly ref: string | null;
  readonly topic: string;
  readonly event: string;
  readonly payload: Record<string, unknown>;
}

/** A topic that is in use, as the connection sees it. */
export interface Member {
  opened(): void;
  /** @param code the WebSocket close code, if there is one */
  disconnected(code?: number): void;
  receive(frame: Frame): void;
  close(): void;
}

/** After a WebSocket has worked, an outage is far more likely than a new proxy that blocks it. So polling waits for this round. */
const LATE_POLLING_ROUND = 3;
/** `phoenix` puts the token in a subprotocol or a header. Only these characters are valid in both: `?` can encode as `/`. */
const HEADER_SAFE = /^[!->@-~]+$/;

/**
 * Keeps a `phoenix` socket connected. It makes attempts in rounds: a WebSocket to each URL, then long polling to each. The retries
 * and the fallback of `phoenix` are not used, because they cannot await a token, and never return from long polling.
 */
export class Connection {
  /** By topic. */
  readonly members = new Map<string, Member>();
  readonly #urls: readonly string[];
  readonly #options: ConnectOptions;
  readonly #timer = new Timer();
  #socket: Socket | undefined;
  #endpoints: readonly string[] = [];
  #state: "idle" | "waiting" | "opening" | "open" | "closed" = "idle";
  /** Counts attempts and failures, so that a late token is dropped. */
  #generation = 0;
  #urlIndex = 0;
  #round = 0;
  /** Failed attempts in this round. */
  #step = 0;
  #isPolling = false;
  #webSocketWorked = false;
  /** True if the last WebSocket may have failed only because the server was down. */
  #suspectsOutage = false;
  #openMs = stopwatch();

  constructor(urls: readonly string[], options: ConnectOptions) {
    if (urls.length === 0) throw new TypeError("connect() needs at least one URL.");
    if (typeof (options.token ?? Object) !== "function")
      throw new TypeError("token must be a function that returns the token.");
    for (const url of urls) endpointOf(url, "http://localhost");
    this.#urls = urls;
    this.#options = options;
  }

  get isOpen(): boolean {
    return this.#state === "open" && this.#socket?.isConnected() === true;
  }

  get isClosed(): boolean {
    return this.#state === "closed";
  }

  /** Connects, unless that has begun already. Nothing happens before this, so that server-side rendering opens no socket. */
  start(): void {
    if (this.#state !== "idle") return;
    this.#state = "waiting";
    try {
      const base = (globalThis as { location?: { href: string } }).location?.href;
      this.#endpoints = this.#urls.map((url) => endpointOf(url, base));
      this.#socket = this.#createSocket();
      void this.#attempt();
    } catch (error) {
      console.error(
        `Cannot connect to ${this.#urls.join(", ")}. Outside a page, use an absolute URL.`,
        error,
      );
    }
  }

  /**
   * Sends a frame and returns its ref. Call it only while `isOpen`.
   *
   * @param joinRef undefined for a join, whose ref becomes the join ref
   */
  send(topic: string, event: string, payload: object, joinRef?: string): string {
    const ref = this.#socket?.makeRef() ?? "";
    this.#socket?.push({ topic, event, payload, ref, join_ref: joinRef ?? ref });
    return ref;
  }

  close(): void {
    this.#stop("closed");
    for (const member of [...this.members.values()]) member.close();
  }

  #createSocket(): Socket {
    const socket = new Socket("", {
      heartbeatIntervalMs: HEARTBEAT_MS,
      reconnectAfterMs: () => 0,
      // Never used. Without it `phoenix` reads the global one, which throws in a sandboxed frame.
      sessionStorage: {} as never,
    });
    const lost = (code?: number) => {
      if (this.#state === "opening" || this.#state === "open") this.#retry(code);
    };
    // `phoenix` calls this after a missed heartbeat and when the page wakes up.
    socket.connect = () => lost();
    // Otherwise a background tab would not reconnect after a missed heartbeat.
    Object.defineProperty(socket, "pageHidden", { value: false });
    socket.onClose((event: { code?: number } | undefined) => lost(event?.code));
    // Not every WebSocket class emits `close` after a failed handshake.
    socket.onError(() => {
      if (this.#state === "opening") this.#retry();
    });
    socket.onOpen(() => this.#opened());
    socket.onMessage((message) => {
      const frame = message as Frame;
      if (this.#state === "open") this.members.get(frame.topic)?.receive(frame);
    });
    return socket;
  }

  async #attempt(): Promise<void> {
    const generation = ++this.#generation;
    const retry = () => generation === this.#generation && this.#retry();
    const timeoutMs = this.#round === 0 ? FIRST_ATTEMPT_MS : ATTEMPT_MS;
    this.#timer.set(timeoutMs, retry);
    try {
      const token = (await this.#options.token?.()) ?? undefined;
      if (generation !== this.#generation) return;
      this.#state = "opening";
      this.#timer.set(timeoutMs, retry);
      const webSocket = this.#options.transport ?? (globalThis as { WebSocket?: unknown }).WebSocket;
      this.#isPolling = webSocket === undefined || this.#step >= this.#endpoints.length;
      if (webSocket === undefined) this.#suspectsOutage = false;
      const inHeader = token === undefined || HEADER_SAFE.test(token);
      const socket = this.#socket as Socket & { conn: object };
      Object.assign(socket, {
        endPoint: this.#endpoints[this.#urlIndex],
        transport: this.#isPolling ? LongPoll : webSocket,
        authToken: inHeader && token !== undefined ? () => token : undefined,
        params: () => ({ ...this.#options.params, ...(inHeader ? {} : { token }) }),
      });
      Socket.prototype.connect.call(socket);
      // A poll that gets an unexpected answer, as from a proxy, stops without closing. Only a heartbeat notices that.
      Object.assign(socket.conn, { skipHeartbeat: false });
    } catch (error) {
      if (generation === this.#generation) console.error("A connection attempt failed. Retrying.", error);
      retry();
    }
  }

  #opened(): void {
    if (this.#state !== "opening") return;
    if (this.#isPolling && this.#suspectsOutage) {
      // The server is back, perhaps only since the WebSocket failed. Poll only if that fails again.
      this.#stop("waiting");
      this.#suspectsOutage = this.#webSocketWorked = false;
      this.#step = 0;
      void this.#attempt();
      return;
    }
    this.#timer.clear();
    this.#state = "open";
    this.#openMs = stopwatch();
    this.#suspectsOutage = this.#webSocketWorked = !this.#isPolling;
    for (const member of [...this.members.values()]) member.opened();
  }

  #retry(code?: number): void {
    const state = this.#state;
    this.#stop("waiting");
    if (state !== "waiting") this.#urlIndex = (this.#urlIndex + 1) % this.#endpoints.length;
    if (state === "opening" && this.#isPolling) this.#suspectsOutage = true;
    const polls = !this.#webSocketWorked || this.#round >= LATE_POLLING_ROUND;
    const continuesRound = state === "opening" && ++this.#step < this.#endpoints.length * (polls ? 2 : 1);
    if (!continuesRound) {
      this.#step = 0;
      this.#round = state === "open" && this.#openMs() >= STABLE_MS ? 0 : this.#round + 1;
    }
    this.#timer.set(continuesRound ? 0 : backoffMs(this.#round), () => this.#attempt());
    if (state === "open") for (const member of [...this.members.values()]) member.disconnected(code);
  }

  #stop(state: "waiting" | "closed"): void {
    this.#state = state;
    this.#generation++;
    this.#timer.clear();
    this.#socket?.disconnect();
  }
}

/** @throws TypeError if the URL is invalid, or relative without a base */
function endpointOf(url: string, base: string | undefined): string {
  const { protocol, host, pathname, search } = new URL(url, base);
  if (!/^(?:http|ws)s?:$/.test(protocol))
    throw new TypeError(`The URL "${url}" must be relative, or start with http, https, ws or wss.`);
  return `${protocol.replace("http", "ws")}//${host}${pathname.replace(/\/$/, "")}/websocket${search}`;
}
