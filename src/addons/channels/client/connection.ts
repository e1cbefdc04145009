import { Attempts } from "./attempts.ts";
import { JoinQueue } from "./join-queue.ts";
import { Overlap } from "./overlap.ts";
import { watchPage } from "./page.ts";
import { randomId } from "./random-id.ts";
import { type Frame, type LinkOwner, SocketLink } from "./socket-link.ts";
import { Observable } from "./state.ts";
import {
  ATTEMPT_MS,
  Budget,
  backoffMs,
  CHECK_MS,
  nextTask,
  REFUSED_MS,
  slowBackoffMs,
  stopwatch,
  Timer,
  TOKEN_MS,
  UNUSED_MS,
  UPGRADE_MS,
} from "./timing.ts";
import type { WebSocketClass } from "./transports.ts";
import type { ConnectionState, ConnectOptions } from "./types.ts";

/** A topic that is in use, as the connection sees it. */
export interface Member {
  /** False for a live object, whose frames make sense only within their join. */
  readonly isRoom: boolean;
  opened(): void;
  /** The server has accepted a new token, which may give other rights. */
  renewed(): void;
  /** The connection is no longer `isHolding`. */
  flush(): void;
  /** @param tooLargeBytes the size of the frame, if one that was too large has ended the connection */
  disconnected(tooLargeBytes?: number): void;
  receive(frame: Frame): void;
  /** The server has refused the same token twice in a row. Called again at each further refusal. */
  refused(message: string): void;
  /**
   * The user has changed, or may change. Also called on topics that are not in use, and after `close`.
   *
   * @returns functions that tell its listeners
   */
  reset(keepsRequests: boolean): (() => void)[];
  close(): void;
}

/** The latest of the attempts in a row that the server has refused. */
interface Refusal {
  readonly token: string | undefined;
  /** How many attempts before it had the same token. */
  readonly repeats: number;
  /** How many attempts in a row each had a new token. */
  readonly changes: number;
  /** When the same token is tried again, by `#nowMs`. */
  retryAtMs: number;
}

/** Further calls of `reconnect()` wait, because a page may call it at every refusal. */
const RECONNECTS = { eachMs: 2_000, burstMs: 10_000 } as const;

/** After so many new tokens in a row were refused, `token()` is taken to sign one at each call, so a new one means nothing. */
const MAX_TOKEN_CHANGES = 3;

/** The WebSocket close code for a frame that is too large. */
const TOO_LARGE = 1009;

const IDLE: ConnectionState = { status: "idle" };
const CONNECTING: ConnectionState = { status: "connecting" };

/** Keeps one working link to a server while there are topics, or listeners of its state. */
export class Connection implements LinkOwner {
  /** By topic. */
  readonly members = new Map<string, Member>();
  readonly joins = new JoinQueue(this);
  readonly state = new Observable<ConnectionState>(() => {
    this.start();
    return () => this.release();
  }, IDLE);
  /** All topics, because unused ones also keep values. */
  readonly #topics: () => Member[];
  readonly #urls: readonly string[];
  readonly #options: ConnectOptions;
  /** The next attempt or, while polling, the next step towards a WebSocket. */
  readonly #timer = new Timer();
  readonly #unusedTimer = new Timer();
  readonly #nowMs = stopwatch();
  readonly #reconnects = new Budget();
  #id: string | undefined;
  #attempts = new Attempts([]);
  /** Undefined between attempts. */
  #link: SocketLink | undefined;
  /** The WebSocket that is to replace polling, and then the replaced link. */
  #spare: SocketLink | undefined;
  #isOpen = false;
  /** True while a working spare waits for the replies that are due on the polling link. */
  #isUpgrading = false;
  #overlap: Overlap | undefined;
  #upgrades = 0;
  /** That of the last connection that had one, since `reconnect()`. */
  #login: readonly string[] | undefined;
  /** True if the last two connections had the same user id. Guests may get a new one each time. */
  #isIdStable = false;
  /** Until then, by `#nowMs`, the server may still have the joins of a replaced polling link. */
  #movingUntilMs = 0;
  /** The attempts since `start`. */
  #attemptCount = 0;
  #refusal: Refusal | undefined;
  /** Counts dropped links, to notice that a listener has closed or reconnected the client. */
  #generation = 0;
  /** Defined from `start` until the client is unused or closed. */
  #unwatchPage: (() => void) | undefined;

  constructor(urls: readonly string[], options: ConnectOptions, topics: () => Member[]) {
    if (urls.length === 0) throw new TypeError("connect() needs at least one URL.");
    if (typeof (options.token ?? Object) !== "function")
      throw new TypeError("token must be a function that returns the token.");
    for (const url of urls) endpointOf(url, "http://localhost");
    this.#urls = urls;
    this.#options = options;
    this.#topics = topics;
  }

  get isOpen(): boolean {
    return this.#isOpen && this.#link?.isOpen === true;
  }

  /** Use it only while `isOpen`. */
  get link(): SocketLink {
    return this.#link as SocketLink;
  }

  /** True while the link may be about to end. Requests wait, because their outcome would then be unknown. */
  get isHolding(): boolean {
    return this.#isUpgrading || this.#link?.isChecking === true;
  }

  get isMoving(): boolean {
    return this.#nowMs() < this.#movingUntilMs;
  }

  get isClosed(): boolean {
    return this.state.seen.status === "closed";
  }

  get #webSocket(): WebSocketClass | undefined {
    return this.#options.transport ?? (globalThis as { WebSocket?: WebSocketClass }).WebSocket;
  }

  /**
   * Connects, unless that has begun already. Nothing happens before this, so that server-side rendering opens no socket. A refused
   * client tries again soon, so that the caller gets a verdict.
   */
  start(delayMs = 0): void {
    if (this.#refusal) this.#refusal.retryAtMs = 0;
    if (this.#unwatchPage || this.isClosed) return;
    try {
      const base = (globalThis as { location?: { href: string } }).location?.href;
      this.#attempts = new Attempts(this.#urls.map((url) => endpointOf(url, base)));
    } catch (error) {
      console.error(
        `Cannot connect to ${this.#urls.join(", ")}. Outside a page, use an absolute URL.`,
        error,
      );
      return;
    }
    this.#unwatchPage = watchPage((type) => this.#onPageEvent(type));
    this.#attemptCount = 0;
    // The state changes before the attempt, whose `token()` may already look at it.
    if (!this.#refusal && !this.#tell(CONNECTING)) return;
    if (delayMs > 0) this.#timer.set(delayMs, () => this.#attempt());
    else this.#attempt();
  }

  /** Disconnects soon, unless it is in use by then. A refusal stays visible, for the login form that has replaced the topics. */
  release(): void {
    if (!this.#unwatchPage) return;
    this.#unusedTimer.set(UNUSED_MS, () => {
      if (this.members.size > 0 || this.state.subscribers.size > 0) return;
      this.#stop();
      if (!this.#refusal) this.#tell(IDLE);
    });
  }

  reconnect(): void {
    this.#stop();
    this.#refusal = this.#login = undefined;
    // A listener that calls this at `connecting` must not be told so again.
    if (this.state.seen !== CONNECTING) this.state.seen = IDLE;
    this.#forgetUser(false);
    this.start(this.#reconnects.take(RECONNECTS.eachMs, RECONNECTS.burstMs));
    this.release();
  }

  close(): void {
    this.#stop();
    this.#tell({ status: "closed" }, (member) => member.close());
  }

  confirmed(link: SocketLink): void {
    if (link === this.#spare) {
      // Moving would mix the frames of both users.
      if (this.#isOtherUser(link)) this.#retry(0, CONNECTING);
      else this.#timer.set(this.#attempts.trialMs, () => link.check());
    } else if (this.#attempts.accepts(link) || !this.#webSocket) this.#open(link);
    else this.#attempt();
  }

  checked(link: SocketLink): void {
    if (this.#overlap) {
      if (this.#overlap.checked(link)) this.#endOverlap();
    } else if (link !== this.#spare) this.#flush();
    else {
      this.#isUpgrading = true;
      this.#timer.set(CHECK_MS, () => this.#planUpgrade());
      this.#upgradeIfQuiet();
    }
  }

  renewed(): void {
    this.#tellMembers((member) => member.renewed());
  }

  received(link: SocketLink, frame: Frame): void {
    if (this.#overlap) this.#overlap.received(link, frame);
    else if (link === this.#link) this.members.get(frame.topic)?.receive(frame);
    // Later, so that the rest of the poll's frames is not lost.
    if (this.#isUpgrading) void nextTask().then(() => this.#upgradeIfQuiet());
  }

  ended(link: SocketLink, code?: number): void {
    if (link !== this.#link) {
      if (!link.isPolling) this.#planUpgrade();
    } else if (link.refusal !== undefined) this.#refused(link.token, link.refusal);
    else if (link.stage === "token" && this.#refusal)
      this.#retry(slowBackoffMs(1, TOKEN_MS), this.state.seen);
    else {
      const delayMs = this.#attempts.ended(link, code);
      // A refusal stands until a whole round has failed without one.
      if (delayMs > 0) this.#refusal = undefined;
      this.#retry(
        delayMs,
        this.#refusal ? this.state.seen : CONNECTING,
        code === TOO_LARGE ? link.largestBytes : undefined,
      );
    }
  }

  /** Goes on asking `token()` often, but the server seldom while the token stays the same. */
  #refused(token: string | undefined, reason: string): void {
    const former = this.#refusal;
    const changes = former && former.token !== token ? former.changes + 1 : 0;
    const isRepeat = former && (changes === 0 || changes >= MAX_TOKEN_CHANGES);
    const repeats = isRepeat ? former.repeats + 1 : 0;
    const retryAtMs = repeats === 0 ? 0 : this.#nowMs() + slowBackoffMs(repeats, REFUSED_MS);
    this.#refusal = { token, repeats, changes, retryAtMs };
    this.#attempts.refused();
    const delayMs = former ? slowBackoffMs(1, TOKEN_MS) : backoffMs(0);
    if (this.#retry(delayMs, { status: "refused", reason }) && repeats > 0)
      this.#tellMembers((member) => member.refused(reason));
  }

  #attempt(): void {
    this.#drop();
    const { isPolling, timeoutMs, endpoint } = this.#attempts;
    const refusal = this.#refusal;
    const link = new SocketLink(this, this.#options, endpoint, isPolling ? undefined : this.#webSocket);
    this.#link = link;
    this.#attemptCount++;
    this.#id ??= randomId();
    void link.open(
      this.#id,
      timeoutMs,
      (token) =>
        !refusal ||
        (token !== refusal.token && refusal.changes < MAX_TOKEN_CHANGES) ||
        this.#nowMs() >= refusal.retryAtMs,
    );
  }

  #isOtherUser({ login }: SocketLink): boolean {
    const former = this.#login;
    if (!login || !former || login[0] === former[0]) return false;
    return this.#isIdStable || login[1] !== former[1];
  }

  #forgetUser(keepsRequests: boolean): void {
    // Listeners come last, because they may read or use any handle.
    for (const tell of this.#topics().flatMap((topic) => topic.reset(keepsRequests))) tell();
  }

  #open(link: SocketLink): void {
    // An idle client has no requests, so those of its first attempt were made when `token()` already returned this user's.
    if (this.#isOtherUser(link)) this.#forgetUser(this.#attemptCount === 1);
    if (link !== this.#link) return;
    if (link.login) this.#isIdStable = link.login[0] === this.#login?.[0];
    this.#login = link.login ?? this.#login;
    this.#isOpen = true;
    this.#refusal = undefined;
    this.#upgrades = 0;
    if (link.isPolling) this.#planUpgrade();
    const transport = link.isPolling ? "longpoll" : "websocket";
    this.#tell({ status: "connected", transport }, (member) => member.opened());
  }

  /** Returns false if a listener has closed or reconnected the client. */
  #retry(delayMs: number, state: ConnectionState, tooLargeBytes?: number): boolean {
    const wasOpen = this.#isOpen;
    this.#drop();
    this.#timer.set(delayMs, () => this.#attempt());
    return this.#tell(state, (member) => wasOpen && member.disconnected(tooLargeBytes));
  }

  /** Gives up the spare, and plans the next attempt to replace polling with a WebSocket. */
  #planUpgrade(): void {
    const webSocket = this.#webSocket;
    if (!webSocket) return;
    this.#spare?.close();
    this.#timer.set(slowBackoffMs(++this.#upgrades, UPGRADE_MS), () => {
      this.#spare = new SocketLink(this, this.#options, this.link.endpoint, webSocket);
      void this.#spare.open(this.#id ?? "", ATTEMPT_MS);
    });
    this.#isUpgrading = false;
    this.#flush();
  }

  #upgradeIfQuiet(): void {
    const [polling, webSocket] = [this.#link, this.#spare];
    if (!this.#isUpgrading || !polling?.isQuiet || !webSocket) return;
    [this.#link, this.#spare] = [webSocket, polling];
    this.#isOpen = this.#isUpgrading = false;
    this.#attempts.accepts(webSocket);
    this.#overlap = new Overlap(polling, webSocket, (topic) => this.members.get(topic)?.isRoom);
    this.#timer.set(CHECK_MS, () => this.#endOverlap());
    if (this.#tellMembers((member) => member.disconnected())) this.#open(webSocket);
  }

  #endOverlap(): void {
    const { link } = this;
    const frames = this.#overlap?.merge() ?? [];
    this.#overlap = undefined;
    this.#timer.clear();
    // The old joins end after the new ones have begun, so that others do not see the user leave.
    this.#spare?.close(this.members.keys());
    this.#movingUntilMs = this.#nowMs() + CHECK_MS;
    for (const frame of frames) this.received(link, frame);
  }

  #onPageEvent(type: string): void {
    if (this.#refusal) this.#refusal.retryAtMs = 0;
    // What was learned about WebSockets held for the former network.
    if (type === "online") this.#attempts = new Attempts(this.#attempts.endpoints);
    if (type === "pagehide") this.#link?.transport?.cork?.();
    else if (type === "left") {
      // An open connection would keep the page out of the back/forward cache. If the page returns, so do its timers.
      this.#retry(backoffMs(0), this.#isOpen ? CONNECTING : this.state.seen);
    } else if (this.#isOpen) {
      this.#link?.check();
      if (type !== "online" || !this.#link?.isPolling) return;
      this.#upgrades = 0;
      this.#planUpgrade();
    } else if (type === "online" || (type !== "offline" && !this.#link)) this.#attempt();
  }

  #flush(): void {
    if (this.#isOpen) this.#tellMembers((member) => member.flush());
  }

  #tellMembers(call: (member: Member) => void): boolean {
    return this.#tell(this.state.seen, call);
  }

  /** Shows the state, and then calls each member. Returns false if a listener has closed or reconnected the client. */
  #tell(state: ConnectionState, call?: (member: Member) => void): boolean {
    const generation = this.#generation;
    const members = [...this.members.values()];
    this.state.show(state);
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
