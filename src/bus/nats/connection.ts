import {
  isSameConnection,
  isUnauthorized,
  type NatsCallback,
  type NatsClient,
  type NatsEvent,
  type NatsMessage,
  type NatsServerInfo,
  readPermission,
} from "../../clients/nats/client.ts";
import {
  CONNECTIONS_SUBJECT,
  encodeQuery,
  QUERY_REFUSED,
  readAbsence,
  readClientName,
} from "../../clients/nats/system-messages.ts";
import { BusClosedError, UnauthorizedError } from "../../kernel/errors/errors.ts";
import { WarningFilter } from "../../kernel/logging/warning-filter.ts";
import { type Cancel, waitAtMost } from "../../kernel/time/clock.ts";
import type { BusConnection, BusConnectOptions } from "../port.ts";
import { PermissionTracker, readRefusal } from "./permission-tracker.ts";
import { ProbeTable } from "./probe-table.ts";

/** A server may refuse something ten times a second for each peer. The same warning is logged once in this time. */
const WARNING_SILENCE_MS = 60_000;
/** At most this many different warnings pass in that time. Those that quote a subject can all differ. */
const MAX_WARNINGS = 50;

/**
 * How long close() waits for the server to accept pending data. That takes one round trip, but a hung server must not block
 * stop().
 */
const CLOSE_FLUSH_MS = 1_000;

/** Interval between checks of a connection that is down or lacks permissions. */
const RECHECK_MS = 500;

/** Marks the reply token of a server query. The tokens of probes have no capital letters. */
const QUERY_PREFIX = "Q";

const NO_RESPONDERS = 503;
const EMPTY_PAYLOAD = new Uint8Array(0);

/** What the embedded bus adds to the connection of a node that may host its broker. */
export interface EmbeddedHooks {
  /** Called when the client loses its connection or retries, so that this node can start a broker if needed. */
  onDown(): void;
  onUp(info: NatsServerInfo): void;
  /** Returns how long the client should wait before its next connection attempt. */
  redialDelayMs(): number;
  /** Called when the connection begins to close. */
  stop(): void;
  /** Called after the client has closed, because until then the broker must take its pending messages. */
  closeBroker(): Promise<void>;
}

interface NatsLinkSettings {
  /** True if Rollcall created the client and must close it. A user's client is left as it was. */
  readonly ownsClient: boolean;
  /** Reports the client's connection events until the returned function is called. */
  follow(listener: (event: NatsEvent) => void): () => void;
  /** The subject prefix for replies to probes. */
  readonly inbox: string;
  /** The subject of disconnect advisories, in the format of the server's `$SYS.ACCOUNT.*.DISCONNECT`. */
  readonly advisories?: string | undefined;
  /** The embedded broker is the only server and answers no queries. */
  readonly embedded?: EmbeddedHooks | undefined;
  /** Called periodically while there is no connection. */
  readonly onStillDown?: (() => void) | undefined;
  readonly connectAgain?: BusConnection["connectAgain"];
}

type BusClient = Omit<NatsClient, "status"> &
  Pick<BusConnection, "failOverIfSilent" | "readLater" | "writeNow"> & {
    forget?(callback: NatsCallback): boolean;
  };

/**
 * One node's connection to NATS. The subtle part is deciding when the connection counts as up.
 *
 * The client accepts publishes while it is disconnected, and silently drops them at the next connection attempt. Its `status()`
 * reports a disconnect a few microtasks late, so this class also checks the client's `info`, which is exact: undefined from the
 * first attempt on, then that of the new connection. An epoch is one such connection, identified by the server id and the client
 * id. It begins with the `reconnect` status, which the client emits after it has resubscribed, or with the first message on the
 * new connection if that comes earlier. A move to another server loses nothing, and so continues the epoch.
 */
export class NatsBusConnection implements BusConnection {
  readonly #client: BusClient;
  readonly #options: BusConnectOptions;
  readonly #settings: NatsLinkSettings;
  readonly #stopFollowing: () => void;
  readonly #permissions: PermissionTracker;
  readonly #probes = new ProbeTable();
  readonly #queries = new ProbeTable();
  readonly #flushes = new Set<(error: Error) => void>();
  readonly #warnings = new WarningFilter(WARNING_SILENCE_MS);
  readonly #allWarnings = new WarningFilter(WARNING_SILENCE_MS, MAX_WARNINGS);
  /** Callbacks that wait for a reconnect. */
  readonly #connectWaiters: (() => void)[] = [];
  #cancelRecheck: Cancel = () => undefined;
  #isRetryingPermissions = false;
  /** The epoch in which NATS last refused a server query. The next connection may have other permissions. */
  #queryRefusedInEpoch: number | undefined;
  #info: NatsServerInfo;
  #epoch = 1;
  #open = true;
  #ended = false;
  #closing: Promise<void> | undefined;

  constructor(
    client: BusClient,
    info: NatsServerInfo,
    options: BusConnectOptions,
    settings: NatsLinkSettings,
  ) {
    this.#client = client;
    this.#info = info;
    this.#options = options;
    this.#settings = settings;
    this.#permissions = new PermissionTracker(client);
    this.#listen(`${settings.inbox}.*`, (message) => this.#onReply(message));
    if (settings.advisories !== undefined)
      this.#listen(settings.advisories, (message) => this.#onAdvisory(message));
    this.#stopFollowing = settings.follow((event) => this.#onClientEvent(event));
    void this.#watchClosed();
    if (info.headers !== true) {
      // Warn at the end of the turn, so that the caller of connect() already has the connection.
      options.clock.endOfTurn(() =>
        this.#warn(
          `The NATS server ${info.server_id} does not support headers. Other nodes that stop are noticed later.`,
        ),
      );
    }
  }

  get connectAgain(): BusConnection["connectAgain"] {
    return this.#settings.connectAgain;
  }

  get serverId(): string {
    return this.#info.server_id;
  }

  get serverName(): string | undefined {
    return this.#settings.embedded ? undefined : this.#info.server_name;
  }

  get epoch(): number {
    return this.#epoch;
  }

  get connected(): boolean {
    return this.#isUp();
  }

  get maxPayload(): number {
    return this.#info.max_payload;
  }

  subscribe(subject: string, tag?: object): void {
    if (this.#ended) return;
    const { subscriptions } = this.#permissions;
    if (tag !== undefined) subscriptions.addUnchecked(subject, this.#onAnyMessage, tag);
    else subscriptions.add(subject, this.#messageCallback(subject), true);
  }

  unsubscribe(subject: string): void {
    this.#permissions.subscriptions.remove(subject);
  }

  forgetOptional(): boolean {
    if (this.#client.forget?.(this.#onAnyMessage) !== true) return false;
    this.#permissions.subscriptions.forgetUnchecked();
    return true;
  }

  publish(subject: string, data: Uint8Array): boolean {
    if (!this.#isUp() || data.length > this.#info.max_payload) return false;
    return this.#tryPublish(subject, data);
  }

  writeNow(): void {
    this.#client.writeNow?.();
  }

  readLater(): void {
    this.#client.readLater?.();
  }

  failOverIfSilent(silentMs: number): void {
    if (this.#isUp() && !this.#settings.embedded) this.#client.failOverIfSilent?.(silentMs);
  }

  probe(subject: string): boolean {
    if (!this.#isUp() || this.#info.headers !== true) return false;
    const token = this.#probes.add(subject);
    if (this.#tryPublish(subject, EMPTY_PAYLOAD, { reply: `${this.#settings.inbox}.${token}` })) return true;
    this.#probes.take(token);
    return false;
  }

  queryServer(serverName: string, subject: string): void {
    if (!this.#isUp() || this.#settings.embedded || this.#queryRefusedInEpoch === this.#epoch) return;
    const reply = `${this.#settings.inbox}.${QUERY_PREFIX}${this.#queries.add(subject)}`;
    this.#tryPublish(CONNECTIONS_SUBJECT, encodeQuery(serverName, subject), { reply });
  }

  flush(): Promise<void> {
    return this.#isUp() ? this.#flush() : Promise.reject(new BusClosedError("The bus is not connected."));
  }

  async confirm(...subjects: readonly string[]): Promise<void> {
    const check = this.#permissions.prepare(subjects);
    while (!this.#ended) {
      this.#permissions.begin(check);
      for (const subject of subjects) this.#tryPublish(subject, EMPTY_PAYLOAD);
      const hasAnswered = await this.#roundTrip();
      this.#permissions.end(check, hasAnswered);
      if (check.refusal !== undefined) throw refusedBy(check.refusal);
      if (hasAnswered) return;
      if (!this.#isUp() && !this.#ended)
        await new Promise<void>((resolve) => void this.#connectWaiters.push(resolve));
    }
    throw new BusClosedError("The connection to the bus was closed.");
  }

  close(): Promise<void> {
    this.#closing ??= this.#shutDown();
    return this.#closing;
  }

  /** The server's latest INFO in the current epoch. */
  get info(): NatsServerInfo {
    return this.#info;
  }

  /** True while the connection of the current epoch is up. Fast when nothing has changed, which is nearly always. */
  #isUp(): boolean {
    if (!this.#open || this.#ended) return false;
    const info = this.#client.info;
    if (info === this.#info) return true;
    if (info === undefined || !isSameConnection(info, this.#info)) return false;
    this.#info = info;
    return true;
  }

  /** True if an incoming message belongs to a reported epoch. If it is the first sign of a reconnect, starts the new epoch first. */
  #admits(): boolean {
    if (this.#isUp()) return true;
    const info = this.#client.info;
    if (this.#ended || info === undefined || isSameConnection(info, this.#info)) return false;
    this.#reconnected(info);
    return !this.#ended;
  }

  /** One callback for all optional subscriptions, to save memory. */
  readonly #onAnyMessage = this.#messageCallback("*");

  #messageCallback(subject: string): NatsCallback {
    // Decoding each message's subject costs more than the rest of this function, and without a wildcard the subject is known.
    const known = subject.includes("*") || subject.includes(">") ? undefined : subject;
    return (error, message, tag) => {
      if (error !== null || !this.#admits()) return;
      const data = message.data;
      if (data.length === 0) return;
      try {
        this.#options.onMessage(known ?? message.subject, data, tag);
      } catch (thrown) {
        // Do not rethrow: that would silently end the client's read loop, and the connection with it.
        this.#warn(`A message handler threw an error: ${String(thrown)}`);
      }
    };
  }

  #listen(subject: string, listener: (message: NatsMessage) => void): void {
    this.#permissions.subscriptions.add(
      subject,
      (error, message) => {
        if (error === null && this.#admits()) listener(message);
      },
      false,
    );
  }

  #onReply(message: NatsMessage): void {
    const token = message.subject.slice(this.#settings.inbox.length + 1);
    if (token.startsWith(QUERY_PREFIX)) {
      // The query stays in the table, because several servers may reply.
      const subject = this.#queries.get(token.slice(QUERY_PREFIX.length));
      const serverId = readAbsence(message.data, this.#info);
      if (subject !== undefined && serverId !== undefined) this.#options.onAbsent?.(subject, serverId);
    } else if (message.data.length === 0 && message.headers?.code === NO_RESPONDERS) {
      const subject = this.#probes.take(token);
      if (subject !== undefined) this.#options.onNoResponders(subject);
    }
  }

  #onAdvisory(message: NatsMessage): void {
    const clientName = readClientName(message.data);
    // After a reconnect, the server reports this node's own previous connection.
    if (clientName === undefined || clientName === this.#options.clientName) return;
    this.#options.onStatus({ kind: "advisory", clientName });
  }

  #tryPublish(subject: string, data: Uint8Array, options?: { reply: string }): boolean {
    try {
      this.#client.publish(subject, data, options);
      return true;
    } catch {
      // The user has closed or is draining the connection. A status event reports that.
      return false;
    }
  }

  #onClientEvent(event: NatsEvent): void {
    if (this.#ended) return;
    switch (event.kind) {
      case "dropped":
      case "dialing":
        this.#dropped();
        this.#settings.embedded?.onDown();
        return;
      case "reconnected": {
        const info = this.#client.info;
        if (info !== undefined && !(this.#open && isSameConnection(info, this.#info)))
          this.#reconnected(info);
        return;
      }
      case "moved":
        this.#moved(event.isComplete);
        return;
      case "stopping":
        this.#warn(
          "The NATS server is shutting down (lame duck mode). This node will connect to another server.",
        );
        if (!event.isMoving && !this.#ended) this.#options.onStatus({ kind: "stopping" });
        return;
      case "refused":
        this.#refused(event.words);
        return;
      case "troubled":
        this.#warn(event.words);
        return;
    }
  }

  #refused(errorText: string): void {
    const refusal = readRefusal(errorText);
    if (refusal?.subject === CONNECTIONS_SUBJECT) {
      if (this.#queryRefusedInEpoch === undefined) this.#warn(QUERY_REFUSED);
      this.#queryRefusedInEpoch = this.#epoch;
      return;
    }
    if (refusal !== undefined && this.#options.onRefusal?.(refusal) === true) return;
    const forbidden = this.#permissions.refused(errorText);
    this.#warn(
      forbidden === undefined
        ? `NATS reported an error: ${errorText}`
        : `NATS does not allow this user to ${forbidden.operation === "publish" ? "publish" : "subscribe"} to ${forbidden.subject}: ${errorText}`,
    );
    if (!this.#open || !this.#permissions.isCutOff) return;
    this.#warn(
      `This node is disconnected from the others, because NATS does not allow what it needs (${errorText}). It keeps trying.`,
    );
    this.#dropped();
  }

  #dropped(): void {
    if (!this.#open || this.#ended) return;
    this.#open = false;
    this.#probes.clear();
    this.#queries.clear();
    this.#rejectFlushes();
    this.#options.onStatus({ kind: "disconnected" });
    this.#recheck();
  }

  /** Runs periodically while the connection is down. If only a permission is missing, tests it again. */
  #recheck(): void {
    this.#cancelRecheck();
    if (this.#open || this.#ended) return;
    this.#settings.onStillDown?.();
    const info = this.#client.info;
    if (this.#permissions.isCutOff && info !== undefined && isSameConnection(info, this.#info))
      void this.#retryPermissions(info);
    this.#cancelRecheck = this.#options.clock.after(RECHECK_MS, () => this.#recheck());
  }

  async #retryPermissions(info: NatsServerInfo): Promise<void> {
    if (this.#isRetryingPermissions) return;
    this.#isRetryingPermissions = true;
    for (const subject of this.#permissions.retry()) this.#tryPublish(subject, EMPTY_PAYLOAD);
    const hasAnswered = await this.#roundTrip();
    this.#isRetryingPermissions = false;
    if (hasAnswered && !this.#open && !this.#permissions.isCutOff) this.#reconnected(info);
  }

  /** Continues the epoch on the client's new connection. */
  #moved(isComplete: boolean): void {
    const info = this.#client.info;
    if (info === undefined) return;
    if (!this.#open) {
      // The previous server refused something that the node needs. This one may allow it.
      this.#reconnected(info);
      return;
    }
    this.#info = info;
    this.#options.onStatus({ kind: "moved", serverId: info.server_id, isComplete });
  }

  #reconnected(info: NatsServerInfo): void {
    this.#dropped();
    if (this.#ended) return;
    this.#info = info;
    this.#open = true;
    this.#epoch += 1;
    this.#permissions.onReconnect();
    void this.#roundTrip();
    this.#options.onStatus({ kind: "connected", epoch: this.#epoch, serverId: info.server_id });
    if (!this.#ended) this.#settings.embedded?.onUp(info);
    this.#wakeWaiting();
  }

  /**
   * Resolves to true when the server has processed all earlier commands and its errors have been handled, or to false on failure.
   */
  async #roundTrip(): Promise<boolean> {
    const confirm = this.#permissions.subscriptions.prepareConfirmation();
    try {
      await this.#flush();
    } catch {
      return false;
    }
    // NATS clients report server errors a few microtasks late.
    await new Promise<void>((resolve) => this.#options.clock.endOfTurn(resolve));
    confirm();
    return true;
  }

  #flush(): Promise<void> {
    return new Promise((resolve, reject) => {
      // The client's own promise may hang on a stale connection, so a disconnect rejects this one immediately.
      this.#flushes.add(reject);
      void this.#client
        .flush()
        .then(resolve, (cause: unknown) => reject(new BusClosedError(FLUSH_LOST, { cause })))
        .then(() => this.#flushes.delete(reject));
    });
  }

  #wakeWaiting(): void {
    for (const resume of this.#connectWaiters.splice(0)) resume();
  }

  async #watchClosed(): Promise<void> {
    const error = await this.#client.closed();
    this.#stopFollowing();
    if (this.#ended) return;
    this.#dropped();
    if (this.#ended) return;
    this.#ended = true;
    this.#cancelRecheck();
    this.#wakeWaiting();
    const unauthorized = isUnauthorized(error);
    this.#options.onStatus({ kind: "closed", unauthorized, ...(error instanceof Error ? { error } : {}) });
  }

  async #shutDown(): Promise<void> {
    this.#settings.embedded?.stop();
    const wasUp = this.#isUp();
    this.#ended = true;
    this.#cancelRecheck();
    this.#wakeWaiting();
    if (wasUp) {
      const client = this.#client;
      // Wait until the server has accepted everything, or the connection has closed.
      const settled = Promise.race([client.flush(), client.closed()]);
      await waitAtMost(this.#options.clock, CLOSE_FLUSH_MS, settled);
    }
    this.#rejectFlushes();
    this.#stopFollowing();
    if (this.#settings.ownsClient) await this.#client.close();
    else this.#permissions.subscriptions.removeAll();
    await this.#settings.embedded?.closeBroker();
  }

  #rejectFlushes(): void {
    for (const reject of this.#flushes) reject(new BusClosedError(FLUSH_LOST));
    this.#flushes.clear();
  }

  #warn(message: string): void {
    const nowMs = this.#options.clock.now().monotonicMs;
    if (this.#ended || !this.#warnings.allows(message, nowMs) || !this.#allWarnings.allows("", nowMs)) return;
    this.#options.onStatus({ kind: "warning", message });
  }
}

const FLUSH_LOST = "The connection to the bus was lost before everything was sent.";

function refusedBy(errorText: string): BusClosedError | UnauthorizedError {
  const message = `NATS does not allow what this node needs: ${errorText}`;
  return readPermission(errorText) === undefined
    ? new BusClosedError(`${message}. Check the limits of the server and of the account.`)
    : new UnauthorizedError(
        `${message}. Check the permissions of this user. docs/nats.md lists what a node needs.`,
      );
}
