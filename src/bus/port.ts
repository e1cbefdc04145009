import type { Random } from "../kernel/random.ts";
import type { Clock } from "../kernel/time/clock.ts";

/**
 * Carries frames between nodes, with only the guarantees of core NATS: at-most-once delivery, in order between any two
 * connections, no storage for disconnected nodes, and silent loss when a connection or a route breaks.
 */
export interface Bus {
  readonly kind: "nats" | "embedded" | "memory";
  /**
   * Resolves when first connected. Rejects with `UnauthorizedError` if the bus refuses the credentials, with `BusClosedError` if
   * it is unreachable, and with the signal's reason if the signal aborts first.
   */
  connect(options: BusConnectOptions): Promise<BusConnection>;
}

/** What a node passes to `Bus.connect`. */
export interface BusConnectOptions {
  /** The node id. Shown in the server's admin tools and in its disconnect advisories. */
  readonly clientName: string;
  /** Aborting this signal cancels the first connect. */
  readonly signal?: AbortSignal;
  /** The clock for the connection's timers. */
  readonly clock: Clock;
  /** The connection's source of randomness. */
  readonly random: Random;
  /**
   * Called for every message in arrival order, once per matching subscription. Must not throw. `data` may be a view, so copy it
   * to keep it. Empty messages are probes, and are not delivered. A connection that the user created may echo this node's own
   * messages. They are delivered like any other, and the node must recognize them. `tag` is that of the subscription, if the bus
   * keeps tags.
   */
  onMessage(subject: string, data: Uint8Array, tag?: object): void;
  /** Called when a probe has reached the server and no other client subscribes to its subject. */
  onNoResponders(subject: string): void;
  /** Called for each server that replies to `queryServer` that none of its clients subscribes to the subject. */
  onAbsent?(subject: string, serverId: string): void;
  /** Called when the status of the connection changes. */
  onStatus(status: BusStatus): void;
  /** Returns true if the refusal concerns an optional subscription or subject. The bus then does not report it any further. */
  onRefusal?(refusal: BusRefusal): boolean;
  /** Tells a move to another server when the old connection is no longer needed. */
  readonly pingServers?: PingServers;
}

/** An error of the server about one command. `subject` is undefined if a subscription limit was reached. */
export interface BusRefusal {
  readonly operation: "publish" | "subscription";
  readonly subject: string | undefined;
  readonly errorText: string;
}

/**
 * Pings one peer on each server that has any. Resolves to the subjects on which they have replied, or to undefined if a reply is
 * missing or the signal aborts. Never rejects.
 */
export type PingServers = (signal: AbortSignal) => Promise<readonly string[] | undefined>;

/** What a connection reports to `onStatus`. */
export type BusStatus =
  /** Reconnected, with a higher `epoch`. Anything sent since the disconnect may be lost, in both directions. */
  | { readonly kind: "connected"; readonly epoch: number; readonly serverId: string }
  | { readonly kind: "disconnected" }
  /** The server is about to stop, and will close its connections one after the other. No other server has taken over. */
  | { readonly kind: "stopping" }
  /**
   * Changed to another server within the same epoch, because the previous one is about to stop. The latest messages in both
   * directions are repeated, and the node may receive its own. None is lost, unless `isComplete` is false.
   */
  | { readonly kind: "moved"; readonly serverId: string; readonly isComplete?: boolean }
  /** Closed permanently: the user's connection was closed, or the credentials were revoked. Not reported after close(). */
  | { readonly kind: "closed"; readonly error?: Error; readonly unauthorized: boolean }
  /**
   * The bus reports that a connection of this client (identified by the node id that it gave as `clientName`) has ended. The
   * client may have reconnected since: NATS reports every reconnect this way.
   */
  | { readonly kind: "advisory"; readonly clientName: string }
  /** A problem to show to the user, such as a missing permission or a server that is about to stop. */
  | { readonly kind: "warning"; readonly message: string };

/** One node's connection to a bus. */
export interface BusConnection {
  /** The id of the server that this connection currently uses. Two nodes with the same id share a server. */
  readonly serverId: string;
  /** The name by which `queryServer` selects that server. */
  readonly serverName?: string | undefined;
  /** Starts at 1 and increases with each reconnect. */
  readonly epoch: number;
  readonly connected: boolean;
  /** The largest message that the bus accepts, in bytes. */
  readonly maxPayload: number;
  /**
   * Subscribes to a subject, in which `*` matches one token. Idempotent, and survives reconnects. Adapters do not validate
   * subjects, because this library builds them from plain tokens.
   *
   * @param tag marks an optional subscription without wildcards. A node may have millions, and `confirm` does not check them
   */
  subscribe(subject: string, tag?: object): void;
  /** Ends the subscription to a subject. */
  unsubscribe(subject: string): void;
  /**
   * Returns false and sends nothing while disconnected (NATS clients would accept and then lose the message), if the message
   * exceeds `maxPayload`, or after close(). `data` is not copied, and must not be changed afterwards.
   */
  publish(subject: string, data: Uint8Array): boolean;
  /** Writes to the socket now, instead of in a microtask. Absent or without effect if the bus does not own the socket. */
  writeNow?(): void;
  /**
   * Sends an empty message that triggers `onNoResponders` if the subject has no subscriber. Several probes may be in flight.
   * Returns false if it was not sent: while disconnected, or if the server is too old to reply.
   */
  probe(subject: string): boolean;
  /**
   * Asks a server whether one of its own clients subscribes to the subject, and triggers `onAbsent` if none does. An empty name
   * asks all servers. Unlike a probe, it gets no reply across a broken link. Absent or without effect if the bus cannot ask.
   * Replies from outside this connection's NATS cluster are ignored.
   */
  queryServer?(serverName: string, subject: string): void;
  /** Resolves when the server has accepted everything published so far. Rejects if the connection drops first. */
  flush(): Promise<void>;
  /**
   * Checks permissions. Resolves when the bus has accepted the subscriptions made since the last call, and an empty test message
   * on each of these subjects. Waits while disconnected. Rejects with the server's message if it refuses something, and also
   * rejects if the connection is closed. Absent on a bus that never refuses anything.
   */
  confirm?(...subjects: readonly string[]): Promise<void>;
  /**
   * Stops reading from the socket for the rest of this event-loop turn, because the received data was a lot of work. Data that
   * was already read is still delivered. Absent or without effect if the bus does not own the socket.
   */
  readLater?(): void;
  /**
   * Pings the server. If nothing arrives for `silentMs` before its reply, and a different server answers, reconnects to that one.
   * Absent or without effect if the bus does not own the socket, or has only one server.
   */
  failOverIfSilent?(silentMs: number): void;
  /** Drops all optional subscriptions at once while disconnected. Returns false if they must be unsubscribed one by one. */
  forgetOptional?(): boolean;
  /** Opens another connection, like `Bus.connect`. Absent if the bus cannot, or gains nothing from it. */
  readonly connectAgain?: Bus["connect"] | undefined;
  /** Flushes pending messages, then closes. Idempotent. No callback is called afterwards. */
  close(): Promise<void>;
}
