import type { IncomingMessage } from "node:http";
import { nextMicrotask } from "../../kernel/clock.ts";
import type { Gauges } from "../../kernel/gauges.ts";
import { SetsByKey } from "../../kernel/sets-by-key.ts";
import { isThenable } from "../../kernel/user-code.ts";
import {
  ClientConnection,
  type ConnectionOwner,
  type Handshake,
  type Login,
  type Transport,
} from "./connection.ts";
import type { Settings } from "./options.ts";
import { ORIGIN_WARNINGS, type OriginVerdict } from "./origin.ts";
import { isRefusal } from "./reply.ts";
import { connectRequest, isCurrentClient, speaksVersion } from "./request.ts";
import type { Services } from "./services.ts";
import type { RefusalCause } from "./stats.ts";
import { monotonicMs, wallMs, withinConnectMs } from "./system.ts";
import type { ConnectRequest, User } from "./types.ts";

/** A lower `expiresMs` is in 1973 or before, and so is a duration or in seconds. */
const MIN_EXPIRES_MS = 1e11;

export type Admission =
  /** Call exactly one of the two methods, once. */
  | { readonly kind: "admitted"; open(transport: Transport): void; cancel(): void }
  /** The login or the protocol version is refused, so the same request would be refused again. */
  | { readonly kind: "refused"; readonly message?: string }
  /** The client should try again: there are too many sockets, the server is draining, or `connect` failed. */
  | { readonly kind: "full" };

/** Admits clients of both transports, and keeps their connections. */
export class Clients implements ConnectionOwner {
  readonly #settings: Pick<Settings, "connect" | "judgeOrigin">;
  readonly #services: Services;
  readonly #open = new Set<ClientConnection>();
  /** The open connections, and the closed ones whose handlers are still running. */
  readonly #byUser = new SetsByKey<string, ClientConnection>();
  /** The number of clients between the start of `connect` and their connection. */
  #pending = 0;
  /** When each user was last disconnected, oldest first. Kept only while an earlier `connect` may be running. */
  readonly #disconnectedAtMs = new Map<string, number>();
  /** The running calls of `connect`, by their HTTP request or, for a renewal, their connection. */
  readonly #logins = new Map<object, AbortController>();
  readonly #warned = new Set<OriginVerdict>();
  #onAllEnded: (() => void)[] = [];
  #isAccepting = true;

  constructor(settings: Pick<Settings, "connect" | "judgeOrigin">, services: Services) {
    this.#settings = settings;
    this.#services = services;
  }

  get connections(): ClientConnection[] {
    return [...this.#open];
  }

  /** Resolves when all connections are closed and their channels have ended. */
  ended(): Promise<void> {
    return new Promise((resolve) => {
      this.#onAllEnded.push(resolve);
      this.#notifyIfEnded();
    });
  }

  get isAccepting(): boolean {
    return this.#isAccepting;
  }

  stopAccepting(): void {
    this.#isAccepting = false;
    for (const login of this.#logins.values()) login.abort();
  }

  /** Tells a running `connect` that its client has gone. */
  abandon(client: IncomingMessage | ClientConnection): void {
    const login = this.#logins.get(client);
    // Later, because any `send` can close a connection, and must not run user code.
    if (login !== undefined) nextMicrotask(() => login.abort());
  }

  disconnect(userId: string): void {
    for (const connection of this.#byUser.get(userId)) connection.close("disconnected");
    if (this.#pending === 0) return;
    const nowMs = monotonicMs();
    this.#disconnectedAtMs.delete(userId);
    for (const [id, atMs] of this.#disconnectedAtMs) {
      if (nowMs - atMs <= this.#services.limits.connectMs) break;
      this.#disconnectedAtMs.delete(id);
    }
    this.#disconnectedAtMs.set(userId, nowMs);
  }

  countRefusal(cause: RefusalCause): void {
    this.#services.counts.refused[cause] += 1;
  }

  checkOrigin(request: IncomingMessage): OriginVerdict {
    const verdict = this.#settings.judgeOrigin(request);
    if (verdict === "refused") this.countRefusal("origin");
    const { headers } = request;
    const warning = headers.origin === undefined ? undefined : ORIGIN_WARNINGS[verdict];
    // Only the first of each, because anybody can cause these.
    if (warning !== undefined && !this.#warned.has(verdict)) {
      this.#warned.add(verdict);
      this.#services.logger.warn({ origin: headers.origin, host: headers.host }, warning);
    }
    return verdict;
  }

  /** Never rejects. */
  async admit(
    request: IncomingMessage,
    query: URLSearchParams,
    authToken: string | undefined,
  ): Promise<Admission> {
    const { limits } = this.#services;
    if (!speaksVersion(query)) return this.#refuse("version", { kind: "refused" });
    if (!this.#isAccepting || this.#open.size + this.#pending >= limits.sockets) return this.#refuse("full");
    const startedMs = monotonicMs();
    this.#pending += 1;
    const asked = connectRequest(request, query, authToken);
    const login = await this.logIn(asked, request);
    const isValid = login.kind === "user" && !this.#isRevoked(login.user, startedMs);
    if (isValid && this.#isAccepting)
      return this.#admitted(login.user, startedMs, {
        request: asked,
        isCurrentClient: isCurrentClient(query),
      });
    this.#endPending();
    return this.#refuse(isValid ? "full" : "connect", login.kind === "refused" ? login : undefined);
  }

  async logIn(request: ConnectRequest, client: IncomingMessage | ClientConnection): Promise<Login> {
    const { limits, logger } = this.#services;
    const login = new AbortController();
    this.#logins.set(client, login);
    try {
      const { connect } = this.#settings;
      const result = connect({ ...request, signal: login.signal });
      const user = checkUser(
        isThenable(result) ? await withinConnectMs("connect", limits.connectMs, result) : result,
      );
      return user === undefined || hasExpired(user) ? { kind: "refused" } : { kind: "user", user };
    } catch (error) {
      if (isRefusal(error)) return { kind: "refused", message: String(error.message) };
      // An aborted signal is expected to make `connect` throw.
      logger[login.signal.aborted ? "debug" : "error"](
        { error },
        "connect failed. The client will try again.",
      );
      login.abort();
      return { kind: "failed" };
    } finally {
      this.#logins.delete(client);
    }
  }

  onClosed(connection: ClientConnection): void {
    this.#open.delete(connection);
    this.abandon(connection);
  }

  onEnded(connection: ClientConnection): void {
    this.#byUser.delete(connection.userId, connection);
    this.#notifyIfEnded();
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({
      connections: this.#open.size,
      users: this.#byUser.size,
      connecting: this.#pending,
      disconnectedUsers: this.#disconnectedAtMs.size,
    });
  }

  #refuse(cause: RefusalCause, admission: Admission = { kind: "full" }): Admission {
    this.countRefusal(cause);
    return admission;
  }

  #isRevoked(user: User, startedMs: number): boolean {
    // After `connectMs`, a disconnect may have been forgotten.
    if (monotonicMs() - startedMs > this.#services.limits.connectMs) return true;
    return hasExpired(user) || (this.#disconnectedAtMs.get(user.id) ?? -1) >= startedMs;
  }

  #admitted(user: User, startedMs: number, handshake: Handshake): Admission {
    const open = (transport: Transport): void => {
      const isRevoked = this.#isRevoked(user, startedMs);
      this.#endPending();
      const connection = new ClientConnection(this.#services, transport, user, this, handshake);
      this.#open.add(connection);
      this.#byUser.add(connection.userId, connection);
      transport.serve(connection);
      // A disconnect or a drain since the admission did not see this connection.
      if (isRevoked) connection.close("disconnected");
      else if (!this.#isAccepting) connection.close("restart");
    };
    return { kind: "admitted", open, cancel: () => this.#endPending() };
  }

  #endPending(): void {
    this.#pending -= 1;
    if (this.#pending === 0) this.#disconnectedAtMs.clear();
  }

  #notifyIfEnded(): void {
    if (this.#onAllEnded.length === 0 || this.#byUser.keys().next().done !== true) return;
    for (const resolve of this.#onAllEnded) resolve();
    this.#onAllEnded = [];
  }
}

function hasExpired({ expiresMs = Number.POSITIVE_INFINITY }: User): boolean {
  return expiresMs <= wallMs();
}

/** Its errors leave out the value, which may hold secrets. */
function checkUser(result: unknown): User | undefined {
  if (result === undefined || result === null || result === false) return undefined;
  const { expiresMs, id } = result as Partial<Record<keyof User, unknown>>;
  if (typeof id !== "string" || id === "")
    throw new TypeError("connect must return undefined, or a user whose id is a non-empty string.");
  if (expiresMs !== undefined && !(typeof expiresMs === "number" && expiresMs >= MIN_EXPIRES_MS))
    throw new TypeError(
      "A user's expiresMs must be a number of milliseconds since 1970, not seconds or a duration.",
    );
  return result as User;
}
