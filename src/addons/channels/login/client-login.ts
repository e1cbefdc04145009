import type { Cancel } from "../../../kernel/time/clock.ts";
import type { Channel } from "../channel/channel.ts";
import { isSameUser } from "../channel/handler-streams.ts";
import { monotonicMs, systemClock, wallMs } from "../clock-and-random.ts";
import type { Frame } from "../protocol/messages.ts";
import { encode, HEARTBEAT_TOPIC } from "../protocol/wire.ts";
import type { CloseCause, RefusalCause } from "../stats.ts";
import { isLoginHeader, watchHeaders, withToken } from "../transports/request.ts";
import type { ConnectRequest, User } from "../types.ts";
import type { Rechecks } from "./rechecks.ts";

/** How long a client that was asked for a new token has to send it. A banned user keeps her access for this long. */
const TOKEN_WAIT_MS = 5_000;
/**
 * An error of `connect` is taken for an outage, which must not end any login. But `connect` may also throw for an expired token. So
 * after this long, it counts as a refusal if other clients pass.
 */
const MAX_FAILING_MS = 600_000;

const READS_HEADERS =
  "A login was not renewed, because connect read a cookie or the Authorization header. Such clients reconnect at expiresMs, and can miss broadcasts. If the token identifies the user, pass other values in params.";

/** The result of `connect`. */
export type Login =
  | { readonly kind: "user"; readonly user: User }
  | { readonly kind: "refused"; readonly message?: string }
  | { readonly kind: "failed" };

/** The connection of a login. */
export interface LoginOwner {
  readonly userId: string;
  readonly isCurrentClient: boolean;
  readonly isClosed: boolean;
  readonly channels: ReadonlyMap<string, Channel>;
  send(frame: Frame): void;
  close(cause: CloseCause): void;
}

/** What the logins of one application share. */
export interface LoginChecker {
  readonly rechecks: Rechecks;
  readonly passedLogins: number;
  logIn(request: ConnectRequest, client: object): Promise<Login>;
  abandon(client: object): void;
  recheckIfOutdated(login: ClientLogin, startedMs: number): void;
  countRefusal(cause: RefusalCause): void;
  warnOnce(details: object, message: string): void;
}

/** A login for which `connect` has only thrown since `sinceMs`. */
interface Failing {
  readonly sinceMs: number;
  /** `LoginChecker.passedLogins` at the latest error. */
  readonly passedLogins: number;
  readonly isRefusal: boolean;
}

/** The login of one connection, from its admission until it expires or is refused. */
export class ClientLogin {
  user: User;
  readonly #connection: LoginOwner;
  readonly #clients: LoginChecker;
  /** The argument of `connect`, with the latest token that has passed. */
  #request: ConnectRequest;
  /** Copied from `user`, which the application may change. */
  #expiresMs: number | undefined;
  #renewal: "idle" | "running" | "impossible" = "idle";
  #isRechecking = false;
  #failing: Failing | undefined;
  #cancelExpiry: Cancel | undefined;
  /** Set while a recheck has refused the token, and no new one has had its verdict. */
  #cancelTokenWait: Cancel | undefined;

  constructor(connection: LoginOwner, clients: LoginChecker, user: User, request: ConnectRequest) {
    this.user = user;
    this.#connection = connection;
    this.#clients = clients;
    this.#request = request;
    this.#expireAt(user.expiresMs);
  }

  /** The client's clock may differ, so it is told a duration. */
  get expiresInMs(): number | undefined {
    return this.#expiresMs === undefined ? undefined : Math.max(0, this.#expiresMs - wallMs());
  }

  /** Checked before every frame and handler, because the timer can be late. */
  closeIfExpired(): boolean {
    if (this.#expiresMs === undefined || wallMs() < this.#expiresMs) return false;
    this.#connection.close("expired");
    return true;
  }

  /** Only the token can be new. A login that rests on anything else needs a new handshake, which shows whether it has ended. */
  canRenewWith(token: unknown): token is string {
    const isNeeded = this.#expiresMs !== undefined || this.#cancelTokenWait !== undefined;
    return isNeeded && this.#renewal === "idle" && typeof token === "string" && token !== this.#request.token;
  }

  /** The client has no token that could renew the login. */
  declineRenewal(): void {
    if (this.#cancelTokenWait !== undefined && this.#renewal !== "running")
      this.#connection.close("disconnected");
  }

  /** Never rejects. @param reply not called if the connection has closed meanwhile */
  async renew(token: string, reply: (isRenewed: boolean) => void): Promise<void> {
    const startedMs = monotonicMs();
    this.#renewal = "running";
    this.#cancelTokenWait?.();
    const request = withToken(this.#request, token);
    let usesHeaders = false;
    const watched = watchHeaders(request, (name) => (usesHeaders ||= isLoginHeader(name)));
    const login = await this.#clients.logIn(watched, this.#connection);
    if (this.#hasEnded()) return;
    this.#renewal = usesHeaders ? "impossible" : "idle";
    if (usesHeaders || login.kind !== "user" || login.user.id !== this.#connection.userId) {
      if (usesHeaders) this.#clients.warnOnce({}, READS_HEADERS);
      else this.#clients.countRefusal("connect");
      reply(false);
      if (this.#cancelTokenWait !== undefined && login.kind === "failed" && this.#isOutage())
        this.#endTokenWaitWith(() => this.#clients.rechecks.add(this));
      else this.declineRenewal();
      return;
    }
    this.#request = request;
    this.#cancelTokenWait?.();
    this.#cancelTokenWait = this.#failing = undefined;
    this.#expireAt(login.user.expiresMs);
    reply(true);
    if (this.user.expiresMs !== undefined || !isSameUser(this.user, login.user))
      this.#replaceUser(login.user);
    this.#clients.recheckIfOutdated(this, startedMs);
  }

  /** Runs `connect` again, in place of a `disconnect` that may have been lost. Never rejects. */
  async recheck(): Promise<"decided" | "undecided"> {
    // The wait for a token ends with a verdict of its own, or with another recheck.
    if (this.#hasEnded() || this.#cancelTokenWait !== undefined) return "decided";
    // The running check may have read the user before her ban.
    if (this.#isRechecking) return "undecided";
    const request = this.#request;
    const readHeaders: string[] = [];
    this.#isRechecking = true;
    const login = await this.#clients.logIn(
      watchHeaders(request, (name) => readHeaders.push(name)),
      this,
    );
    this.#isRechecking = false;
    if (this.#hasEnded() || request !== this.#request) return "decided";
    if (login.kind === "failed" && this.#isOutage()) return "undecided";
    const { params, token } = request;
    if (login.kind === "user" && login.user.id === this.#connection.userId) this.#keep(login.user);
    // A guest may get a new id each time. With credentials, a new id may mean that the user has become a guest.
    else if (login.kind === "user" && !token && Object.keys(params).length + readHeaders.length === 0)
      this.#failing = undefined;
    else if (this.#connection.isCurrentClient && token !== undefined && !readHeaders.some(isLoginHeader))
      this.#askForToken();
    else this.#connection.close("disconnected");
    return "decided";
  }

  /** The connection has closed. */
  end(): void {
    this.#cancelExpiry?.();
    this.#cancelTokenWait?.();
    this.#clients.rechecks.delete(this);
    this.#clients.abandon(this);
  }

  #hasEnded(): boolean {
    return this.#connection.isClosed || this.closeIfExpired();
  }

  /** Notes an error of `connect`, and returns false if it counts as a refusal. */
  #isOutage(): boolean {
    const { passedLogins } = this.#clients;
    const former = this.#failing ?? { sinceMs: monotonicMs(), passedLogins, isRefusal: false };
    const isOverdue = monotonicMs() - former.sinceMs >= MAX_FAILING_MS && passedLogins > former.passedLogins;
    this.#failing = { ...former, passedLogins, isRefusal: former.isRefusal || isOverdue };
    return !this.#failing.isRefusal;
  }

  /** A `disconnect` may also have been meant to change the user's rights. The former token never extends the login. */
  #keep(user: User): void {
    this.#failing = undefined;
    if ((user.expiresMs ?? Infinity) < (this.#expiresMs ?? Infinity)) this.#expireAt(user.expiresMs);
    if (!isSameUser(this.user, user)) this.#replaceUser(user);
  }

  /** The token may only have been too old, or good for one use. */
  #askForToken(): void {
    this.#endTokenWaitWith(() => this.#connection.close("disconnected"));
    this.#connection.send(
      encode({ kind: "push", joinRef: null, topic: HEARTBEAT_TOPIC, event: "renew", json: "{}" }),
    );
  }

  #endTokenWaitWith(action: () => void): void {
    // Sending a reply can close the connection.
    if (this.#connection.isClosed) return;
    this.#cancelTokenWait?.();
    this.#cancelTokenWait = systemClock().after(TOKEN_WAIT_MS, () => {
      this.#cancelTokenWait = undefined;
      action();
    });
  }

  /** Only the channels of an expiring login can run `join` again without aborting the work of their handlers. */
  #replaceUser(user: User): void {
    const wasExpiring = this.user.expiresMs !== undefined;
    this.user = user;
    for (const channel of [...this.#connection.channels.values()])
      if (wasExpiring) channel.reauthorize();
      else channel.restart();
  }

  #expireAt(expiresMs: number | undefined): void {
    this.#expiresMs = expiresMs;
    this.#cancelExpiry?.();
    if (expiresMs === undefined) return;
    this.#cancelExpiry = systemClock().after(expiresMs - wallMs(), () => {
      // Timers do not follow the wall clock.
      if (!this.closeIfExpired()) this.#expireAt(expiresMs);
    });
  }
}
