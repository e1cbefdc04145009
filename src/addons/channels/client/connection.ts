import { TokenBucket } from "../../web/token-bucket.ts";
import { Attempts } from "./attempts.ts";
import { Listeners, notify } from "./listeners.ts";
import { Overlap } from "./overlap.ts";
import { watchPage } from "./page.ts";
import { randomId } from "./random-id.ts";
import { type Frame, type LinkOwner, type ServerLimits, SocketLink } from "./socket-link.ts";
import {
  ATTEMPT_MS,
  backoffMs,
  CHECK_MS,
  REFUSED_MS,
  slowBackoffMs,
  stopwatch,
  Timer,
  TOKEN_MS,
  UNUSED_MS,
  UPGRADE_MS,
} from "./timing.ts";
import type { WebSocketClass } from "./transports.ts";
import type { ConnectionState, ConnectionStore, ConnectOptions } from "./types.ts";

export type { Frame, ServerLimits };

/** A topic that is in use, as the connection sees it. */
export interface Member {
  opened(): void;
  /** The server has accepted a new token, which may give other rights. */
  renewed(): void;
  /** The connection is no longer `isHolding`. */
  flush(): void;
  /** @param code the WebSocket close code, if there is one */
  disconnected(code?: number): void;
  receive(frame: Frame): void;
  /** The server has refused the same token twice in a row. Called again at each further refusal. */
  refused(message: string): void;
  /**
   * `reconnect()` was called, so the user may change. Also called on topics that are not in use, and after `close`.
   *
   * @returns functions that tell its listeners
   */
  reset(): (() => void)[];
  close(): void;
}

/** The latest of the attempts in a row that the server has refused. */
interface Refusal {
  readonly token: string | undefined;
  /** How many attempts before it had the same token. */
  readonly repeats: number;
  /** How many attempts in a row each had a new token. */
  readonly changes: number;
  isRetryDue(): boolean;
}

/** Further calls of `reconnect()` wait, because a page may call it at every refusal. */
const RECONNECTS = { perSecond: 0.5, burst: 5 } as const;

/** After so many new tokens in a row were refused, `token()` is taken to sign one at each call, so a new one means nothing. */
const MAX_TOKEN_CHANGES = 3;

const IDLE: ConnectionState = { status: "idle" };

/** Keeps one working link to a server while there are topics. */
export class Connection implements LinkOwner {
  /** By topic. */
  readonly members = new Map<string, Member>();
  /** Set before `opened`. Undefined before the first connection, and with a server of version 0.2.0. */
  limits: ServerLimits | undefined;
  readonly store: ConnectionStore = {
    get: () => this.#state,
    initial: () => IDLE,
    subscribe: (listener) => {
      const remove = this.#subscribers.add(listener);
      if (this.#state.status !== "idle") notify(listener, this.#state);
      return () => void remove();
    },
  };
  readonly #subscribers = new Listeners<ConnectionState>();
  readonly #urls: readonly string[];
  readonly #options: ConnectOptions;
  /** The next attempt or, while polling, the next step towards a WebSocket. */
  readonly #timer = new Timer();
  readonly #unusedTimer = new Timer();
  readonly #nowMs = stopwatch();
  readonly #reconnects = new TokenBucket(RECONNECTS.perSecond, RECONNECTS.burst, 0);
  #state = IDLE;
  #id: string | undefined;
  #endpoints: readonly URL[] = [];
  #attempts: Attempts;
  /** Undefined between attempts. */
  #link: SocketLink | undefined;
  /** The WebSocket that is to replace polling, and then the replaced link. */
  #spare: SocketLink | undefined;
  #isOpen = false;
  /** True while a working spare waits for the replies that are due on the polling link. */
  #isUpgrading = false;
  #overlap: Overlap | undefined;
  #upgrades = 0;
  #refusal: Refusal | undefined;
  /** Counts dropped links, to notice that a listener has closed or reconnected the client. */
  #generation = 0;
  /** Defined from `start` until the client is unused or closed. */
  #unwatchPage: (() => void) | undefined;

  constructor(urls: readonly string[], options: ConnectOptions) {
    if (urls.length === 0) throw new TypeError("connect() needs at least one URL.");
    if (typeof (options.token ?? Object) !== "function")
      throw new TypeError("token must be a function that returns the token.");
    for (const url of urls) endpointOf(url, "http://localhost");
    this.#urls = urls;
    this.#options = options;
    this.#attempts = new Attempts(urls.length);
  }

  get isOpen(): boolean {
    return this.#isOpen && this.#link?.isOpen === true;
  }

  /** True while the link may be about to end. Requests wait, because their outcome would then be unknown. */
  get isHolding(): boolean {
    return this.#isUpgrading || this.#link?.isChecking === true;
  }

  get isClosed(): boolean {
    return this.#state.status === "closed";
  }

  get #webSocket(): WebSocketClass | undefined {
    return this.#options.transport ?? (globalThis as { WebSocket?: WebSocketClass }).WebSocket;
  }

  /**
   * Connects, unless that has begun already. Nothing happens before this, so that server-side rendering opens no socket. A refused
   * client tries again soon, so that the caller gets a verdict.
   */
  start(delayMs = 0): void {
    if (this.#refusal !== undefined) this.#refusal.isRetryDue = () => true;
    if (this.#unwatchPage !== undefined || this.isClosed) return;
    try {
      const base = (globalThis as { location?: { href: string } }).location?.href;
      this.#endpoints = this.#urls.map((url) => endpointOf(url, base));
    } catch (error) {
      console.error(
        `Cannot connect to ${this.#urls.join(", ")}. Outside a page, use an absolute URL.`,
        error,
      );
      return;
    }
    this.#unwatchPage = watchPage((type) => this.#onPageEvent(type));
    this.#attempts = new Attempts(this.#urls.length);
    // The state changes before the attempt, whose `token()` may already look at it.
    if (this.#refusal === undefined && !this.#tell({ status: "connecting" })) return;
    if (delayMs > 0) this.#timer.set(delayMs, () => this.#attempt());
    else this.#attempt();
  }

  /** Disconnects soon, unless there is a member by then. A refusal stays visible, for the login form that has replaced the topics. */
  release(): void {
    if (this.#unwatchPage === undefined) return;
    this.#unusedTimer.set(UNUSED_MS, () => {
      if (this.members.size > 0) return;
      this.#stop();
      if (this.#refusal === undefined) this.#tell(IDLE);
    });
  }

  /**
   * Sends a frame and returns its ref. Call it only while `isOpen`.
   *
   * @param joinRef undefined for a join, whose ref becomes the join ref
   */
  send(topic: string, event: string, payload: object, joinRef?: string): string {
    return this.#link?.send(topic, event, payload, joinRef) ?? "";
  }

  /** @param topics all topics, because unused ones also keep values */
  reconnect(topics: readonly Member[]): void {
    this.#stop();
    this.#refusal = undefined;
    // A listener that calls this at `connecting` must not be told so again.
    if (this.#state.status !== "connecting") this.#state = IDLE;
    // Listeners come last, because they may read or use any handle.
    for (const tell of topics.flatMap((topic) => topic.reset())) tell();
    this.start(this.#reconnects.take(this.#nowMs()));
    this.release();
  }

  close(): void {
    this.#stop();
    this.#tell({ status: "closed" }, (member) => member.close());
  }

  confirmed(link: SocketLink): void {
    if (link === this.#spare) this.#timer.set(this.#attempts.trialMs, () => link.check());
    else if (this.#attempts.accepts(link) || this.#webSocket === undefined) this.#open(link);
    else this.#attempt();
  }

  checked(link: SocketLink): void {
    if (this.#overlap !== undefined) {
      if (this.#overlap.checked(link)) this.#endOverlap();
    } else if (link !== this.#spare) this.#flush();
    else {
      this.#isUpgrading = true;
      this.#timer.set(CHECK_MS, () => this.#planUpgrade());
      this.#upgradeIfQuiet();
    }
  }

  renewed(): void {
    for (const member of this.members.values()) member.renewed();
  }

  received(link: SocketLink, frame: Frame): void {
    if (this.#overlap !== undefined) this.#overlap.received(link, frame);
    else if (link === this.#link) this.members.get(frame.topic)?.receive(frame);
    // Later, so that the rest of the poll's frames is not lost.
    if (this.#isUpgrading) void Promise.resolve().then(() => this.#upgradeIfQuiet());
  }

  ended(link: SocketLink, code?: number): void {
    if (link !== this.#link) {
      if (!link.isPolling) this.#planUpgrade();
    } else if (link.refusal !== undefined) this.#refused(link.token, link.refusal);
    else if (link.stage === "token" && this.#refusal !== undefined)
      this.#retry(slowBackoffMs(1, TOKEN_MS), this.#state);
    else {
      const delayMs = this.#attempts.ended(link, code);
      // A refusal stands until a whole round has failed without one.
      if (delayMs > 0) this.#refusal = undefined;
      this.#retry(delayMs, this.#refusal === undefined ? { status: "connecting" } : this.#state, code);
    }
  }

  /** Goes on asking `token()` often, but the server seldom while the token stays the same. */
  #refused(token: string | undefined, reason: string): void {
    const former = this.#refusal;
    const changes = former !== undefined && former.token !== token ? former.changes + 1 : 0;
    const isRepeat = former !== undefined && (changes === 0 || changes >= MAX_TOKEN_CHANGES);
    const repeats = isRepeat ? former.repeats + 1 : 0;
    const waitMs = repeats === 0 ? 0 : slowBackoffMs(repeats, REFUSED_MS);
    const elapsedMs = stopwatch();
    this.#refusal = { token, repeats, changes, isRetryDue: () => elapsedMs() >= waitMs };
    this.#attempts.refused();
    const delayMs = former === undefined ? backoffMs(0) : slowBackoffMs(1, TOKEN_MS);
    if (this.#retry(delayMs, { status: "refused", reason }) && repeats > 0)
      this.#tell(this.#state, (member) => member.refused(reason));
  }

  #attempt(): void {
    this.#drop();
    const { isPolling, timeoutMs, urlIndex } = this.#attempts;
    const refusal = this.#refusal;
    const link = new SocketLink(
      this,
      this.#options,
      this.#endpoints[urlIndex] as URL,
      isPolling ? undefined : this.#webSocket,
    );
    this.#link = link;
    this.#id ??= randomId();
    void link.open(
      this.#id,
      timeoutMs,
      (token) =>
        !refusal || (token !== refusal.token && refusal.changes < MAX_TOKEN_CHANGES) || refusal.isRetryDue(),
    );
  }

  #open(link: SocketLink): void {
    this.#isOpen = true;
    this.#refusal = undefined;
    this.#upgrades = 0;
    this.limits = link.limits;
    if (link.isPolling) this.#planUpgrade();
    const transport = link.isPolling ? "longpoll" : "websocket";
    this.#tell({ status: "connected", transport }, (member) => member.opened());
  }

  /** Returns false if a listener has closed or reconnected the client. */
  #retry(delayMs: number, state: ConnectionState, code?: number): boolean {
    const wasOpen = this.#isOpen;
    this.#drop();
    this.#timer.set(delayMs, () => this.#attempt());
    return this.#tell(state, (member) => wasOpen && member.disconnected(code));
  }

  /** Gives up the spare, and plans the next attempt to replace polling with a WebSocket. */
  #planUpgrade(): void {
    const webSocket = this.#webSocket;
    const endpoint = this.#link?.endpoint;
    if (webSocket === undefined || endpoint === undefined) return;
    this.#spare?.close();
    this.#timer.set(slowBackoffMs(++this.#upgrades, UPGRADE_MS), () => {
      this.#spare = new SocketLink(this, this.#options, endpoint, webSocket);
      void this.#spare.open(this.#id ?? "", ATTEMPT_MS);
    });
    this.#isUpgrading = false;
    this.#flush();
  }

  #upgradeIfQuiet(): void {
    const [polling, webSocket] = [this.#link, this.#spare];
    if (!this.#isUpgrading || !polling?.isQuiet || webSocket === undefined) return;
    [this.#link, this.#spare] = [webSocket, polling];
    this.#isOpen = this.#isUpgrading = false;
    this.#attempts.accepts(webSocket);
    this.#overlap = new Overlap(polling, webSocket);
    this.#timer.set(CHECK_MS, () => this.#endOverlap());
    if (this.#tell(this.#state, (member) => member.disconnected())) this.#open(webSocket);
  }

  #endOverlap(): void {
    const link = this.#link;
    const frames = this.#overlap?.merge() ?? [];
    this.#overlap = undefined;
    this.#timer.clear();
    // The old joins end after the new ones have begun, so that others do not see the user leave.
    this.#spare?.close(this.members.keys());
    for (const frame of frames) if (link !== undefined) this.received(link, frame);
  }

  #onPageEvent(type: string): void {
    if (this.#refusal !== undefined) this.#refusal.isRetryDue = () => true;
    // What was learned about WebSockets held for the former network.
    if (type === "online") this.#attempts = new Attempts(this.#urls.length);
    if (type === "pagehide") {
      // An open connection would keep the page out of the back/forward cache. If the page returns, so do its timers.
      this.#retry(backoffMs(0), this.#isOpen ? { status: "connecting" } : this.#state);
    } else if (this.#isOpen) {
      this.#link?.check();
      if (type !== "online" || !this.#link?.isPolling) return;
      this.#upgrades = 0;
      this.#planUpgrade();
    } else if (type === "online" || (type !== "offline" && this.#link === undefined)) this.#attempt();
  }

  #flush(): void {
    if (this.#isOpen) this.#tell(this.#state, (member) => member.flush());
  }

  /** Shows the state, and then calls each member. Returns false if a listener has closed or reconnected the client. */
  #tell(state: ConnectionState, call?: (member: Member) => void): boolean {
    const generation = this.#generation;
    const members = [...this.members.values()];
    if (JSON.stringify(state) !== JSON.stringify(this.#state)) {
      this.#state = state;
      this.#subscribers.emit(state, () => this.#state === state);
    }
    for (const member of members) if (generation === this.#generation) call?.(member);
    return generation === this.#generation;
  }

  #drop(): void {
    this.#generation++;
    this.#timer.clear();
    this.#link?.close(this.#isOpen ? this.members.keys() : []);
    this.#spare?.close(this.#overlap && this.members.keys());
    this.#link = this.#spare = this.#overlap = undefined;
    this.#isOpen = this.#isUpgrading = false;
  }

  #stop(): void {
    this.#drop();
    this.#unusedTimer.clear();
    this.#unwatchPage?.();
    this.#unwatchPage = undefined;
  }
}

/** @throws TypeError if the URL is invalid, or relative without a base */
function endpointOf(url: string, base: string | undefined): URL {
  const endpoint = new URL(url, base);
  if (/^(?:http|ws)s?:$/.test(endpoint.protocol)) return endpoint;
  throw new TypeError(`The URL "${url}" must be relative, or start with http, https, ws or wss.`);
}
