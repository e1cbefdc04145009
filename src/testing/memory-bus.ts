import type { Bus, BusConnection, BusConnectOptions } from "../bus/port.ts";
import { SubscriberIndex } from "../bus/subscriber-index.ts";
import type { Clock } from "../kernel/clock.ts";
import { InvalidArgumentError } from "../kernel/errors.ts";
import type { Random } from "../kernel/random.ts";
import { MemoryConnection, type MemorySubscription, type Transport } from "./memory-bus/connection.ts";
import { type DelayRange, Link } from "./memory-bus/link.ts";

export interface MemoryNetworkOptions {
  /** The virtual or real clock that drives all delays. */
  readonly clock: Clock;
  readonly random: Random;
  /** The latency of a frame, in milliseconds. It is drawn per frame, from a random stream per link. Default: 0.2 to 2. */
  readonly delayMs?: DelayRange;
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
  readonly data: Uint8Array;
}

interface MemoryBus extends Bus {
  readonly kind: "memory";
  /** A synchronous version of `connect`. */
  connectNow(options: BusConnectOptions): BusConnection;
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

const DEFAULT_DELAY_MS: DelayRange = { min: 0.2, max: 2 };
const DEFAULT_MAX_PAYLOAD = 1_048_576;
const DEFAULT_SERVER = "memory-1";
/** The sender name of the bus's own replies. No connection can use this name. */
const SERVER = "(server)";

/**
 * An in-memory bus with the failure modes of NATS, injected on demand and reproducibly. Order is kept between two connections.
 * Frames of different senders can overtake each other, and one publish reaches its receivers at different times. Faults refer to
 * connections by the names passed to `bus`.
 */
export class MemoryNetwork {
  readonly #options: MemoryNetworkOptions;
  readonly #interest = new SubscriberIndex<MemorySubscription>();
  readonly #connections = new Map<string, MemoryConnection>();
  readonly #links = new Map<string, Map<string, Link>>();
  /** For each connection, the arrival time of the last frame that a closed connection sent to it. */
  readonly #lastFrameAtMs = new Map<string, number>();
  readonly #transport: Transport & { maxPayload: number };
  readonly #cuts = new Set<Cut>();
  #partition: Cut | undefined;
  readonly effects: FaultCounts = { lostToCut: 0, lostToDrop: 0, lostOneWay: 0, clogged: 0, repeated: 0 };

  constructor(options: MemoryNetworkOptions) {
    this.#options = options;
    this.#transport = {
      maxPayload: options.maxPayload ?? DEFAULT_MAX_PAYLOAD,
      add: (subscription) => this.#interest.add(subscription.pattern, subscription),
      remove: (subscription) => this.#interest.remove(subscription.pattern, subscription),
      publish: (from, subject, data) => this.#publish(from, subject, data),
      probe: (from, subject) => this.#probe(from, subject),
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

  /**
   * Returns the bus of one node. After its connection has ended it can connect again, as a restarted node would.
   * @param serverId the bus server that the node connects to. By default all nodes share one server
   */
  bus(name: string, options: { readonly serverId?: string } = {}): MemoryBus {
    const connectNow = (connectOptions: BusConnectOptions): BusConnection => {
      if (this.#connections.get(name)?.hasEnded === false || name === SERVER) {
        throw new InvalidArgumentError("MemoryNetwork.bus", name, "a name that no open connection uses");
      }
      const serverId = options.serverId ?? DEFAULT_SERVER;
      const connection = new MemoryConnection(name, serverId, this.#transport, connectOptions);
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
   * Partitions the network into groups of names, without notifying any node. Unlisted names form one more group. Probes across
   * the partition get "no responders", as in a NATS cluster whose routes broke. With `blackHole` they get no reply, as before the
   * servers have noticed.
   */
  partition(groups: readonly (readonly string[])[], options: { readonly blackHole?: boolean } = {}): void {
    this.heal();
    const sides = sidesOf(groups);
    this.#partition = {
      separates: (left, right) => sides.get(left) !== sides.get(right),
      isBlackHole: options.blackHole === true,
    };
    this.#cuts.add(this.#partition);
  }

  heal(): void {
    if (this.#partition !== undefined) this.#cuts.delete(this.#partition);
    this.#partition = undefined;
  }

  /**
   * Like `partition`, but several cuts can be active at once, and unlisted names are unaffected unless `apart` is set. Returns a
   * function that ends the cut.
   */
  cut(
    groups: readonly (readonly string[])[],
    options: { readonly blackHole?: boolean; readonly apart?: boolean } = {},
  ): () => void {
    const sides = sidesOf(groups);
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
    const { lossRates } = this.#link(from, to);
    lossRates.push(share);
    return once(() => lossRates.splice(lossRates.indexOf(share), 1));
  }

  /** Delays the frames from `from` to `to` by an extra `byMs`. Returns a function that ends the fault. */
  clog(from: string, to: string, byMs: number): () => void {
    const link = this.#link(from, to);
    link.extraDelayMs += byMs;
    return once(() => {
      link.extraDelayMs -= byMs;
    });
  }

  /** Duplicates the frames from `from` to `to`, until the returned function is called. No real bus does, but receivers must cope. */
  repeat(from: string, to: string): () => void {
    const link = this.#link(from, to);
    link.duplicateFaults += 1;
    return once(() => {
      link.duplicateFaults -= 1;
    });
  }

  /** Drops a node's connection until `reconnect`. Frames in flight to or from it are lost. */
  disconnect(name: string): void {
    this.#connections.get(name)?.drop();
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

  /** The number of subscriptions of live connections. */
  get subscriptions(): number {
    return this.#interest.size;
  }

  #flush(from: MemoryConnection, taken: () => void): void {
    const upTo = from.published;
    this.#answer(from, () => {
      from.confirmed = Math.max(from.confirmed, upTo);
      taken();
    });
  }

  #publish(from: MemoryConnection, subject: string, data: Uint8Array): void {
    from.published += 1;
    const receivers = new Map<MemoryConnection, MemorySubscription[]>();
    for (const subscription of this.#interest.match(subject)) {
      if (subscription.connection === from) continue;
      const subscriptions = receivers.get(subscription.connection);
      if (subscriptions === undefined) receivers.set(subscription.connection, [subscription]);
      else subscriptions.push(subscription);
    }
    for (const [to, subscriptions] of receivers) this.#transmit(from, to, subscriptions, subject, data);
  }

  #transmit(
    from: MemoryConnection,
    to: MemoryConnection,
    subscriptions: readonly MemorySubscription[],
    subject: string,
    data: Uint8Array,
  ): void {
    const { effects } = this;
    const see = (isLost: boolean): void =>
      this.#options.onFrame?.({ from: from.name, to: to.name, isLost, data });
    const lose = (how: "lostToCut" | "lostToDrop" | "lostOneWay"): void => {
      effects[how] += 1;
      see(true);
    };
    if (!this.#isReachable(from.name, to.name)) {
      lose("lostToCut");
      return;
    }
    const link = this.#link(from.name, to.name);
    if (link.losesNext()) {
      lose("lostOneWay");
      return;
    }
    if (link.extraDelayMs > 0) effects.clogged += 1;
    if (link.duplicateFaults > 0) effects.repeated += 1;
    const drops = [from.drops, to.drops] as const;
    const number = from.published;
    const arrive = (): void => {
      const isGone = from.drops !== drops[0] && number > from.confirmed;
      if (isGone || to.drops !== drops[1]) lose("lostToDrop");
      else if (!this.#isReachable(from.name, to.name)) lose("lostToCut");
      else {
        see(false);
        to.receive(subscriptions, subject, data);
      }
    };
    link.send(arrive);
    if (link.duplicateFaults > 0) link.send(arrive);
  }

  #probe(from: MemoryConnection, subject: string): void {
    let isBlackHole = false;
    for (const { connection } of this.#interest.match(subject)) {
      if (connection === from) continue;
      if (this.#isReachable(from.name, connection.name)) return;
      isBlackHole ||= this.#cutsBetween(from.name, connection.name).some((cut) => cut.isBlackHole);
    }
    if (isBlackHole) return;
    this.#answer(from, () => from.receiveNoResponders(subject));
  }

  /**
   * Sends a reply from the bus itself, after the last frames of closed connections. A server sees a connection close only after
   * all its data, so "no responders" never overtakes the frames of a dead node.
   */
  #answer(to: MemoryConnection, arrive: () => void): void {
    const drops = to.drops;
    this.#link(SERVER, to.name).send(() => {
      if (to.drops === drops && !to.hasEnded) arrive();
    }, this.#lastFrameAtMs.get(to.name));
  }

  #onConnectionGone(gone: MemoryConnection): void {
    // Only a closed connection has last frames to wait for. A dropped connection loses its frames in flight.
    if (gone.hasEnded) {
      for (const [name, link] of this.#links.get(gone.name) ?? []) {
        this.#lastFrameAtMs.set(name, Math.max(this.#lastFrameAtMs.get(name) ?? 0, link.lastAtMs));
      }
    }
    if (this.#options.advisories !== true) return;
    for (const other of this.#connections.values()) {
      if (other === gone || !other.isUp || !this.#isReachable(gone.name, other.name)) continue;
      this.#answer(other, () => other.receiveAdvisory(gone.clientName));
    }
  }

  #isReachable(left: string, right: string): boolean {
    for (const cut of this.#cuts) if (cut.separates(left, right)) return false;
    return true;
  }

  #cutsBetween(left: string, right: string): readonly Cut[] {
    return [...this.#cuts].filter((cut) => cut.separates(left, right));
  }

  #link(from: string, to: string): Link {
    const outgoing = this.#links.get(from) ?? new Map<string, Link>();
    this.#links.set(from, outgoing);
    const known = outgoing.get(to);
    if (known !== undefined) return known;
    const { clock, random, delayMs = DEFAULT_DELAY_MS } = this.#options;
    const link = new Link(clock, random.fork(`link:${from}→${to}`), delayMs);
    outgoing.set(to, link);
    return link;
  }
}

function sidesOf(groups: readonly (readonly string[])[]): ReadonlyMap<string, number> {
  return new Map(groups.flatMap((group, side) => group.map((name) => [name, side] as const)));
}

function once(run: () => void): () => void {
  let isDone = false;
  return () => {
    if (!isDone) run();
    isDone = true;
  };
}
