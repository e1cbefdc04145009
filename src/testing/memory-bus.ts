import type { Bus, BusConnection, BusConnectOptions } from "../bus/port.ts";
import { SubscriberIndex } from "../bus/subscriber-index.ts";
import { appended } from "../kernel/collections/appended.ts";
import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import { InvalidArgumentError } from "../kernel/errors/errors.ts";
import type { Random } from "../kernel/random.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { MemoryConnection, type MemorySubscription, type Transport } from "./memory-bus/connection.ts";
import { type DelayRange, type LinkSettings, MemoryLink } from "./memory-bus/link.ts";
import { once } from "./memory-bus/once.ts";
import { Pipe, through } from "./memory-bus/pipe.ts";

export interface MemoryNetworkOptions {
  /** The virtual or real clock that drives all delays. */
  readonly clock: Clock;
  readonly random: Random;
  /** The latency of a frame, in milliseconds. It is drawn per frame, from a random stream per link. Default: 0.2 to 2. */
  readonly delayMs?: DelayRange;
  /** The bandwidth between each node and its server, in each direction. Default: unlimited. */
  readonly bytesPerSecond?: number | undefined;
  readonly maxPayload?: number | undefined;
}

interface MemoryBus extends Bus {
  readonly kind: "memory";
  /** A synchronous version of `connect`. */
  connectNow(options: BusConnectOptions): BusConnection;
}

export interface BusOptions {
  /** The bus server that the node connects to. By default all nodes share one server. */
  readonly serverId?: string | undefined;
  /** Replaces the network's `bytesPerSecond` for this node. */
  readonly bytesPerSecond?: number | undefined;
  /** Decides when the node reads its input. By default it does so at once. */
  readonly read?: (deliver: () => void) => void;
}

/** A frame, with the state of its sender when it was published. */
export interface Published {
  readonly from: MemoryConnection;
  readonly serverId: string;
  readonly drops: number;
  readonly number: number;
  readonly subject: string;
  readonly data: Uint8Array;
}

interface Cut {
  separates(left: string, right: string): boolean;
  readonly isBlackHole: boolean;
}

export type Loss = "lostToCut" | "lostToDrop" | "lostOneWay";

const DEFAULT_DELAY_MS: DelayRange = { min: 0.2, max: 2 };
const DEFAULT_MAX_PAYLOAD = 1_048_576;
const DEFAULT_SERVER = "memory-1";
/** The sender name of the bus's own replies. No connection can use this name. */
const SERVER = "(server)";

/**
 * An in-memory bus with the failure modes of NATS, injected on demand and reproducibly. Order is kept between two connections.
 * Frames of different senders can overtake each other, and one publish reaches its receivers at different times. Faults refer to
 * connections by the names passed to `bus`.
 *
 * A frame passes the sender's socket and the receiver's socket, as far as these have been given a bandwidth. Then it takes the random
 * `delayMs`. The project's simulator extends this class with links between servers.
 */
export class MemoryNetwork implements Transport {
  /** The maximum frame size. It can be set, because operators change it while clients are connected. */
  maxPayload: number;
  protected readonly connections = new Map<string, MemoryConnection>();
  readonly #options: MemoryNetworkOptions;
  readonly #interest = new SubscriberIndex<MemorySubscription>();
  /** The subscriptions that have ended, while their server has not learned that yet. */
  readonly #ending = new SubscriberIndex<MemorySubscription>();
  readonly #links = new Map<string, Map<string, MemoryLink>>();
  readonly #linkSettings: LinkSettings;
  /** For each connection, the arrival time of the last frame that a closed connection sent to it. */
  readonly #lastFrameAtMs = new Map<string, number>();
  readonly #cuts = new Set<Cut>();

  constructor(options: MemoryNetworkOptions) {
    this.#options = options;
    this.#linkSettings = { clock: options.clock, delayMs: options.delayMs ?? DEFAULT_DELAY_MS };
    this.maxPayload = options.maxPayload ?? DEFAULT_MAX_PAYLOAD;
  }

  /** Returns the bus of one node. After its connection has ended it can connect again, as a restarted node would. */
  bus(name: string, options: BusOptions = {}): MemoryBus {
    const connectNow = (connectOptions: BusConnectOptions): BusConnection => {
      if (this.connections.get(name)?.hasEnded === false || name === SERVER) {
        throw new InvalidArgumentError("MemoryNetwork.bus", name, "a name that no open connection uses");
      }
      const serverId = options.serverId ?? DEFAULT_SERVER;
      const bytesPerSecond = options.bytesPerSecond ?? this.#options.bytesPerSecond;
      const pipe = (): Pipe => new Pipe(this.#options.clock, { bytesPerSecond });
      const socket = bytesPerSecond === undefined ? undefined : { up: pipe(), down: pipe() };
      const connection = new MemoryConnection(name, serverId, this, connectOptions, socket);
      if (options.read !== undefined) connection.read = options.read;
      this.connections.set(name, connection);
      return connection;
    };
    return {
      kind: "memory",
      connectNow,
      connect: async (connectOptions) => {
        connectOptions.signal?.throwIfAborted();
        return connectNow(connectOptions);
      },
    };
  }

  /**
   * Separates groups of names without notifying any node, and returns a function that ends the cut. Unlisted names are unaffected,
   * unless `apart` makes them one more group. Probes across the cut get "no responders", as in a NATS cluster whose routes broke.
   * With `blackHole` they get no reply, as before the servers have noticed.
   */
  cut(
    groups: readonly (readonly string[])[],
    options: { readonly blackHole?: boolean; readonly apart?: boolean } = {},
  ): () => void {
    const sides = new Map(groups.flatMap((group, side) => group.map((name) => [name, side] as const)));
    const isPart = (name: string): boolean => options.apart === true || sides.has(name);
    const cut: Cut = {
      separates: (left, right) => isPart(left) && isPart(right) && sides.get(left) !== sides.get(right),
      isBlackHole: options.blackHole === true,
    };
    this.#cuts.add(cut);
    return () => this.#cuts.delete(cut);
  }

  /** Drops the frames from `from` to `to`, or only the fraction `share` of them. Returns a function that ends the fault. */
  deafen(from: string, to: string, share = 1): () => void {
    const { lossRates } = this.link(from, to).ensureFaults();
    lossRates.push(share);
    return once(() => lossRates.splice(lossRates.indexOf(share), 1));
  }

  /** Delays the frames from `from` to `to` by an extra `byMs`. Returns a function that ends the fault. */
  clog(from: string, to: string, byMs: number): () => void {
    const faults = this.link(from, to).ensureFaults();
    faults.extraDelayMs += byMs;
    return once(() => {
      faults.extraDelayMs -= byMs;
    });
  }

  /** Drops a node's connection until `reconnect`, and loses its frames. The node does not notice until `noticeDrop` or then. */
  disconnectUnnoticed(name: string): void {
    this.connections.get(name)?.dropSilently();
  }

  noticeDrop(name: string): void {
    this.connections.get(name)?.noticeDrop();
  }

  reconnect(name: string, options: { readonly serverId?: string } = {}): void {
    const connection = this.connections.get(name);
    connection?.reconnect(options.serverId ?? connection.serverId);
  }

  /** Simulates the node's OS process ending without a goodbye. Frames that it has already sent still arrive. */
  kill(name: string): void {
    this.connections.get(name)?.end();
  }

  /** Stops the node from reading, but keeps its connection: incoming frames are buffered, and probes still find a subscriber. */
  pause(name: string): void {
    this.connections.get(name)?.pause();
  }

  /** Delivers the buffered frames, in order. */
  resume(name: string): void {
    this.connections.get(name)?.resume();
  }

  add(subscription: MemorySubscription): void {
    this.#interest.add(subscription.pattern, subscription);
  }

  /** The news follows the subscriber's last frames, so that "no responders" cannot overtake them in a queue. */
  remove(subscription: MemorySubscription): void {
    const { connection, pattern } = subscription;
    this.#interest.remove(pattern, subscription);
    // A copy, because a reconnect adds the same subscription again, which may then end a second time.
    const ending = { ...subscription };
    this.#ending.add(pattern, ending);
    through(connection.socket?.up, 0, () => {
      this.#ending.remove(pattern, ending);
      this.onUnsubscribed?.(subscription);
    });
  }

  publish(from: MemoryConnection, subject: string, data: Uint8Array): void {
    from.published += 1;
    const frame = { from, serverId: from.serverId, drops: from.drops, number: from.published, subject, data };
    through(from.socket?.up, data.length, (isLost) => {
      if (isLost) for (const to of this.receiversOf(frame).keys()) this.observe?.(frame, to, "lostToDrop");
      else this.route(frame);
    });
  }

  probe(from: MemoryConnection, subject: string): void {
    const isFound = (other: MemoryConnection): boolean =>
      other !== from && (this.isReachable(from, other) || this.#hasBlackHole(from, other));
    this.request(from, () => {
      if (this.knownSubscribers(subject, from).some(isFound)) return;
      this.answer(from, () => from.receiveNoResponders(subject));
    });
  }

  flush(from: MemoryConnection, taken: () => void): void {
    const upTo = from.published;
    this.request(from, () =>
      this.answer(from, () => {
        from.confirmed = Math.max(from.confirmed, upTo);
        taken();
      }),
    );
  }

  onGone(gone: MemoryConnection): void {
    // Only a closed connection has last frames to wait for. A dropped connection loses its frames in flight.
    if (gone.hasEnded)
      for (const [to, link] of this.#links.get(gone.name) ?? []) this.#noteLastFrame(to, link);
  }

  /** Called at the moment when a frame arrives or is lost. */
  protected observe?(frame: Published, to: MemoryConnection, loss?: Loss): void;

  /** Called when the subscriber's server has learned that a subscription has ended. */
  protected onUnsubscribed?(subscription: MemorySubscription): void;

  /** The subscribers of a subject, as far as the server of a connection knows. */
  protected knownSubscribers(subject: string, _from: MemoryConnection): MemoryConnection[] {
    return [...this.#interest.match(subject), ...this.#ending.match(subject)].map((each) => each.connection);
  }

  /** Sends a request to the node's own server, behind the frames that the node has published. */
  protected request(from: MemoryConnection, arrive: () => void): void {
    through(from.socket?.up, 0, (isLost) => {
      if (!isLost) arrive();
    });
  }

  /** Passes on a frame that has reached its sender's server. */
  protected route(frame: Published): void {
    for (const [to, subscriptions] of this.receiversOf(frame)) this.transmit(frame, to, subscriptions);
  }

  protected receiversOf({ from, subject }: Published): Map<MemoryConnection, MemorySubscription[]> {
    const receivers = new Map<MemoryConnection, MemorySubscription[]>();
    for (const subscription of this.#interest.match(subject)) {
      const { connection } = subscription;
      if (connection !== from) receivers.set(connection, appended(receivers.get(connection), subscription));
    }
    return receivers;
  }

  protected transmit(frame: Published, to: MemoryConnection, subscriptions: MemorySubscription[]): void {
    through(to.socket?.down, frame.data.length, (isLost) => {
      if (isLost) this.observe?.(frame, to, "lostToDrop");
      else if (!this.isReachable(frame.from, to)) this.observe?.(frame, to, "lostToCut");
      else this.#deliver(frame, to, subscriptions);
    });
  }

  #deliver(frame: Published, to: MemoryConnection, subscriptions: MemorySubscription[]): void {
    const { from } = frame;
    const link = this.link(from.name, to.name);
    if (link.faults?.losesNext() === true) {
      this.observe?.(frame, to, "lostOneWay");
      return;
    }
    const { drops } = to;
    this.carry(link, () => {
      const isGone = from.drops !== frame.drops && frame.number > from.confirmed;
      if (isGone || to.drops !== drops) this.observe?.(frame, to, "lostToDrop");
      else if (!this.isReachable(from, to)) this.observe?.(frame, to, "lostToCut");
      else {
        this.observe?.(frame, to);
        to.receive(subscriptions, frame.subject, frame.data);
      }
    });
    if (from.hasEnded) this.#noteLastFrame(to.name, link);
  }

  protected carry(link: MemoryLink, arrive: () => void): void {
    link.send(arrive);
  }

  /**
   * Sends a reply from the bus itself, behind the frames that are queued for the node, and after the last frames of closed
   * connections. A server sees a connection close only after all its data, so "no responders" never overtakes the frames of a dead
   * node.
   */
  protected answer(to: MemoryConnection, arrive: () => void): void {
    const drops = to.drops;
    through(to.socket?.down, 0, (isLost) => {
      if (isLost) return;
      this.link(SERVER, to.name).send(() => {
        if (to.drops === drops && !to.hasEnded) arrive();
      }, this.#lastFrameAtMs.get(to.name));
    });
  }

  #noteLastFrame(to: string, link: MemoryLink): void {
    this.#lastFrameAtMs.set(to, Math.max(this.#lastFrameAtMs.get(to) ?? 0, link.lastAtMs));
  }

  protected isReachable(left: MemoryConnection, right: MemoryConnection): boolean {
    for (const cut of this.#cuts) if (cut.separates(left.name, right.name)) return false;
    return true;
  }

  #hasBlackHole(left: MemoryConnection, right: MemoryConnection): boolean {
    return [...this.#cuts].some((cut) => cut.isBlackHole && cut.separates(left.name, right.name));
  }

  protected link(from: string, to: string): MemoryLink {
    const outgoing = getOrCreate(this.#links, from, () => new Map());
    const create = () => new MemoryLink(this.#linkSettings, this.#options.random.fork(`link:${from}→${to}`));
    return getOrCreate(outgoing, to, create);
  }
}
