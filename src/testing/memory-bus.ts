import type { Bus, BusConnection, BusConnectOptions } from "../bus/port.ts";
import { SubscriberIndex } from "../bus/subscriber-index.ts";
import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import { InvalidArgumentError } from "../kernel/errors/errors.ts";
import type { Random } from "../kernel/random.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { MemoryConnection, type MemorySubscription, type Transport } from "./memory-bus/connection.ts";
import { type DelayRange, type LinkSettings, MemoryLink } from "./memory-bus/link.ts";
import { once } from "./memory-bus/once.ts";
import { Pipe, type PipeShape, through } from "./memory-bus/pipe.ts";
import { type ServerLink, Servers } from "./memory-bus/servers.ts";

export interface MemoryNetworkOptions {
  /** The virtual or real clock that drives all delays. */
  readonly clock: Clock;
  readonly random: Random;
  /** The latency of a frame, in milliseconds. It is drawn per frame, from a random stream per link. Default: 0.2 to 2. */
  readonly delayMs?: DelayRange;
  /** The bandwidth between each node and its server, in each direction. Default: unlimited. */
  readonly bytesPerSecond?: number | undefined;
  readonly maxPayload?: number;
  /** Whether closed connections are announced to the others, as NATS does if `$SYS` advisories are imported. Default: false. */
  readonly advisories?: boolean;
  /** A tracing hook, called at the moment when a frame arrives or is lost. */
  readonly onFrame?: ((frame: ObservedFrame) => void) | undefined;
}

/** A frame that has been delivered or lost. */
export interface ObservedFrame {
  /** The names of the sending and the receiving bus. */
  readonly from: string;
  readonly to: string;
  readonly isLost: boolean;
  readonly subject: string;
  readonly data: Uint8Array;
}

interface MemoryBus extends Bus {
  readonly kind: "memory";
  /** A synchronous version of `connect`. */
  connectNow(options: BusConnectOptions): BusConnection;
}

interface BusOptions {
  /** The bus server that the node connects to. By default all nodes share one server. */
  readonly serverId?: string | undefined;
  /** Replaces the network's `bytesPerSecond` for this node. */
  readonly bytesPerSecond?: number | undefined;
  /** Decides when the node reads its input. By default it does so at once. */
  readonly read?: (deliver: () => void) => void;
}

/** A frame, with the state of its sender when it was published. */
interface Published {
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

/** How many frames each kind of network fault has lost, delayed or duplicated. */
interface FaultCounts {
  lostToCut: number;
  lostToDrop: number;
  lostOneWay: number;
  clogged: number;
  repeated: number;
}

type Loss = "lostToCut" | "lostToDrop" | "lostOneWay";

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
 * A frame passes the sender's socket, the link to the receiver's server, and the receiver's socket, as far as these have been
 * given a bandwidth or a delay. Then it takes the random `delayMs`.
 */
export class MemoryNetwork {
  readonly #options: MemoryNetworkOptions;
  readonly #interest = new SubscriberIndex<MemorySubscription>();
  readonly #connections = new Map<string, MemoryConnection>();
  readonly #links = new Map<string, Map<string, MemoryLink>>();
  readonly #linkSettings: LinkSettings;
  readonly #servers: Servers;
  /** For each connection, the arrival time of the last frame that a closed connection sent to it. */
  readonly #lastFrameAtMs = new Map<string, number>();
  readonly #transport: Transport & { maxPayload: number };
  readonly #cuts = new Set<Cut>();
  #endPartition: (() => void) | undefined;
  readonly effects: FaultCounts = { lostToCut: 0, lostToDrop: 0, lostOneWay: 0, clogged: 0, repeated: 0 };

  constructor(options: MemoryNetworkOptions) {
    this.#options = options;
    this.#linkSettings = { clock: options.clock, delayMs: options.delayMs ?? DEFAULT_DELAY_MS };
    this.#servers = new Servers(options.clock);
    this.#transport = {
      maxPayload: options.maxPayload ?? DEFAULT_MAX_PAYLOAD,
      add: (subscription) => this.#interest.add(subscription.pattern, subscription),
      remove: (subscription) => {
        this.#interest.remove(subscription.pattern, subscription);
        this.#servers.unsubscribed(subscription);
      },
      publish: (from, subject, data) => this.#publish(from, subject, data),
      probe: (from, subject) => this.#request(from, () => this.#probe(from, subject)),
      flush: (from, taken) => this.#flush(from, taken),
      onGone: (connection) => this.#onConnectionGone(connection),
    };
  }

  /** The maximum frame size. It can be set, because operators change it while clients are connected. */
  get maxPayload(): number {
    return this.#transport.maxPayload;
  }

  set maxPayload(bytes: number) {
    this.#transport.maxPayload = bytes;
  }

  /** Returns the bus of one node. After its connection has ended it can connect again, as a restarted node would. */
  bus(name: string, options: BusOptions = {}): MemoryBus {
    const connectNow = (connectOptions: BusConnectOptions): BusConnection => {
      if (this.#connections.get(name)?.hasEnded === false || name === SERVER) {
        throw new InvalidArgumentError("MemoryNetwork.bus", name, "a name that no open connection uses");
      }
      const serverId = options.serverId ?? DEFAULT_SERVER;
      const bytesPerSecond = options.bytesPerSecond ?? this.#options.bytesPerSecond;
      const pipe = (): Pipe => new Pipe(this.#options.clock, { bytesPerSecond });
      const socket = bytesPerSecond === undefined ? undefined : { up: pipe(), down: pipe() };
      const connection = new MemoryConnection(name, serverId, this.#transport, connectOptions, socket);
      if (options.read !== undefined) connection.read = options.read;
      this.#connections.set(name, connection);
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
   * Puts a link between two servers, before nodes connect to them. All frames in one direction share its queue, and a frame
   * crosses it once, however many nodes receive it.
   */
  linkServers(left: string, right: string, shape: PipeShape = {}): ServerLink {
    return this.#servers.link(left, right, shape);
  }

  /**
   * Partitions the network into groups of names, without notifying any node. Unlisted names form one more group. Probes across
   * the partition get "no responders", as in a NATS cluster whose routes broke. With `blackHole` they get no reply, as before the
   * servers have noticed.
   */
  partition(groups: readonly (readonly string[])[], options: { readonly blackHole?: boolean } = {}): void {
    this.heal();
    this.#endPartition = this.cut(groups, { ...options, apart: true });
  }

  heal(): void {
    this.#endPartition?.();
  }

  /**
   * Like `partition`, but several cuts can be active at once, and unlisted names are unaffected unless `apart` is set. Returns a
   * function that ends the cut.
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
    const { lossRates } = this.#link(from, to).ensureFaults();
    lossRates.push(share);
    return once(() => lossRates.splice(lossRates.indexOf(share), 1));
  }

  /** Delays the frames from `from` to `to` by an extra `byMs`. Returns a function that ends the fault. */
  clog(from: string, to: string, byMs: number): () => void {
    const faults = this.#link(from, to).ensureFaults();
    faults.extraDelayMs += byMs;
    return once(() => {
      faults.extraDelayMs -= byMs;
    });
  }

  /** Duplicates the frames from `from` to `to`, until the returned function is called. No real bus does, but receivers must cope. */
  repeat(from: string, to: string): () => void {
    const faults = this.#link(from, to).ensureFaults();
    faults.duplicates += 1;
    return once(() => {
      faults.duplicates -= 1;
    });
  }

  /** Drops a node's connection until `reconnect`. Frames in flight to or from it are lost. */
  disconnect(name: string): void {
    this.disconnectUnnoticed(name);
    this.noticeDrop(name);
  }

  /** Like `disconnect`, but the node does not notice until `noticeDrop` or a reconnect. Frames that it sends are lost. */
  disconnectUnnoticed(name: string): void {
    this.#connections.get(name)?.dropSilently();
  }

  noticeDrop(name: string): void {
    this.#connections.get(name)?.noticeDrop();
  }

  reconnect(name: string, options: { readonly serverId?: string } = {}): void {
    const connection = this.#connections.get(name);
    connection?.reconnect(options.serverId ?? connection.serverId);
  }

  /** Simulates the node's OS process ending without a goodbye. Frames that it has already sent still arrive. */
  kill(name: string): void {
    this.#connections.get(name)?.end();
  }

  /** Stops the node from reading, but keeps its connection: incoming frames are buffered, and probes still find a subscriber. */
  pause(name: string): void {
    this.#connections.get(name)?.pause();
  }

  /** Delivers the buffered frames, in order. */
  resume(name: string): void {
    this.#connections.get(name)?.resume();
  }

  /** Holds a node's socket in both directions until the returned function is called. The node needs a `bytesPerSecond`. */
  stall(name: string): () => void {
    const pipes = Object.values(this.#connections.get(name)?.socket ?? {}) as Pipe[];
    for (const pipe of pipes) pipe.stall();
    return once(() => {
      for (const pipe of pipes) pipe.resume();
    });
  }

  /** The number of subscriptions of live connections. */
  get subscriptions(): number {
    return this.#interest.size;
  }

  /** Sends a request to the node's own server, behind the frames that the node has published. */
  #request(from: MemoryConnection, arrive: () => void): void {
    through(from.socket?.up, 0, (isLost) => {
      if (!isLost) arrive();
    });
  }

  #flush(from: MemoryConnection, taken: () => void): void {
    const upTo = from.published;
    this.#request(from, () =>
      this.#answer(from, () => {
        from.confirmed = Math.max(from.confirmed, upTo);
        taken();
      }),
    );
  }

  #publish(from: MemoryConnection, subject: string, data: Uint8Array): void {
    from.published += 1;
    const frame = { from, serverId: from.serverId, drops: from.drops, number: from.published, subject, data };
    through(from.socket?.up, data.length, (isLost) => {
      if (isLost) this.#loseAll(frame, "lostToDrop");
      else this.#route(frame);
    });
  }

  /** Passes on a frame that has reached its sender's server. */
  #route(frame: Published): void {
    const routes = this.#servers.routesFrom(frame.serverId);
    const remote = new Set<string>();
    for (const [to, subscriptions] of this.#receiversOf(frame)) {
      if (routes?.has(to.serverId) === true) remote.add(to.serverId);
      else this.#transmit(frame, to, subscriptions);
    }
    for (const serverId of remote) {
      through(routes?.get(serverId), frame.data.length, (isLost) => {
        if (isLost) this.#loseAll(frame, "lostToCut", serverId);
        else for (const [to, each] of this.#receiversOf(frame, serverId)) this.#transmit(frame, to, each);
      });
    }
  }

  /** The subscribers of a frame's subject, on one server or on all. */
  #receiversOf({ from, subject }: Published, serverId?: string): Map<MemoryConnection, MemorySubscription[]> {
    const receivers = new Map<MemoryConnection, MemorySubscription[]>();
    for (const subscription of this.#interest.match(subject)) {
      const { connection } = subscription;
      if (connection === from || (serverId !== undefined && connection.serverId !== serverId)) continue;
      const subscriptions = receivers.get(connection);
      if (subscriptions === undefined) receivers.set(connection, [subscription]);
      else subscriptions.push(subscription);
    }
    return receivers;
  }

  #transmit(frame: Published, to: MemoryConnection, subscriptions: readonly MemorySubscription[]): void {
    if (to.socket === undefined) this.#deliver(frame, to, subscriptions);
    else
      to.socket.down.send(frame.data.length, (isLost) => {
        if (isLost) this.#lose(frame, to, "lostToDrop");
        else this.#deliver(frame, to, subscriptions);
      });
  }

  #deliver(frame: Published, to: MemoryConnection, subscriptions: readonly MemorySubscription[]): void {
    const { from } = frame;
    if (!this.#isReachable(from.name, to.name)) {
      this.#lose(frame, to, "lostToCut");
      return;
    }
    const link = this.#link(from.name, to.name);
    const { faults } = link;
    if (faults?.losesNext() === true) {
      this.#lose(frame, to, "lostOneWay");
      return;
    }
    const isRepeated = faults !== undefined && faults.duplicates > 0;
    if (faults !== undefined && faults.extraDelayMs > 0) this.effects.clogged += 1;
    if (isRepeated) this.effects.repeated += 1;
    const { drops } = to;
    const arrive = (): void => {
      const isGone = from.drops !== frame.drops && frame.number > from.confirmed;
      if (isGone || to.drops !== drops) this.#lose(frame, to, "lostToDrop");
      else if (!this.#isReachable(from.name, to.name)) this.#lose(frame, to, "lostToCut");
      else {
        const { data, subject } = frame;
        this.#options.onFrame?.({ from: from.name, to: to.name, isLost: false, subject, data });
        to.receive(subscriptions, subject, data);
      }
    };
    link.send(arrive);
    if (isRepeated) link.send(arrive);
    if (from.hasEnded) this.#noteLastFrame(to.name, link);
  }

  #lose({ from, subject, data }: Published, to: MemoryConnection, how: Loss): void {
    this.effects[how] += 1;
    this.#options.onFrame?.({ from: from.name, to: to.name, isLost: true, subject, data });
  }

  #loseAll(frame: Published, how: Loss, serverId?: string): void {
    for (const to of this.#receiversOf(frame, serverId).keys()) this.#lose(frame, to, how);
  }

  #probe(from: MemoryConnection, subject: string): void {
    const isFound = (connection: MemoryConnection): boolean =>
      connection !== from &&
      (this.#isReachable(from.name, connection.name) ||
        this.#cutsBetween(from.name, connection.name).some((cut) => cut.isBlackHole));
    for (const { connection } of this.#interest.match(subject)) {
      if (isFound(connection) && this.#servers.route(from.serverId, connection.serverId)?.isBroken !== true)
        return;
    }
    if (this.#servers.staleSubscribers(subject, from.serverId).some(isFound)) return;
    this.#answer(from, () => from.receiveNoResponders(subject));
  }

  /**
   * Sends a reply from the bus itself, behind the frames that are queued for the node, and after the last frames of closed
   * connections. A server sees a connection close only after all its data, so "no responders" never overtakes the frames of a dead
   * node.
   */
  #answer(to: MemoryConnection, arrive: () => void): void {
    const drops = to.drops;
    through(to.socket?.down, 0, (isLost) => {
      if (isLost) return;
      this.#link(SERVER, to.name).send(() => {
        if (to.drops === drops && !to.hasEnded) arrive();
      }, this.#lastFrameAtMs.get(to.name));
    });
  }

  #noteLastFrame(to: string, link: MemoryLink): void {
    this.#lastFrameAtMs.set(to, Math.max(this.#lastFrameAtMs.get(to) ?? 0, link.lastAtMs));
  }

  #onConnectionGone(gone: MemoryConnection): void {
    // Only a closed connection has last frames to wait for. A dropped connection loses its frames in flight.
    if (gone.hasEnded)
      for (const [to, link] of this.#links.get(gone.name) ?? []) this.#noteLastFrame(to, link);
    if (this.#options.advisories === true) this.#request(gone, () => this.#announceGone(gone));
  }

  #announceGone(gone: MemoryConnection): void {
    for (const other of this.#connections.values()) {
      if (other === gone || !other.isUp || !this.#isReachable(gone.name, other.name)) continue;
      through(this.#servers.route(gone.serverId, other.serverId), 0, (isLost) => {
        if (!isLost && other.isUp) this.#answer(other, () => other.receiveAdvisory(gone.clientName));
      });
    }
  }

  #isReachable(left: string, right: string): boolean {
    for (const cut of this.#cuts) if (cut.separates(left, right)) return false;
    return true;
  }

  #cutsBetween(left: string, right: string): readonly Cut[] {
    return [...this.#cuts].filter((cut) => cut.separates(left, right));
  }

  #link(from: string, to: string): MemoryLink {
    const outgoing = getOrCreate(this.#links, from, () => new Map());
    const create = () => new MemoryLink(this.#linkSettings, this.#options.random.fork(`link:${from}→${to}`));
    return getOrCreate(outgoing, to, create);
  }
}
