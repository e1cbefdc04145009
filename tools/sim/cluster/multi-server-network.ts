import { addCount } from "../../../src/kernel/collections/add-count.ts";
import type { MemoryConnection, MemorySubscription } from "../../../src/testing/memory-bus/connection.ts";
import type { MemoryLink } from "../../../src/testing/memory-bus/link.ts";
import { once } from "../../../src/testing/memory-bus/once.ts";
import { type Pipe, type PipeShape, through } from "../../../src/testing/memory-bus/pipe.ts";
import {
  type BusOptions,
  type Loss,
  MemoryNetwork,
  type MemoryNetworkOptions,
  type Published,
} from "../../../src/testing/memory-bus.ts";
import { type ServerLink, Servers } from "./servers.ts";

export interface MultiServerOptions extends MemoryNetworkOptions {
  /** Returns the server of a bus that does not name one. By default all nodes share one. */
  readonly serverOf?: ((name: string) => string) | undefined;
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

/** Returns true if the frame is to be lost for this receiver. */
export type FrameFilter = (frame: Omit<ObservedFrame, "isLost">) => boolean;

/**
 * A `MemoryNetwork` with links between its servers, and the faults and observations that `simulate` does not offer. A frame crosses
 * such a link between the sender's and the receiver's socket.
 */
export class MultiServerNetwork extends MemoryNetwork {
  /** How many frames each kind of network fault has lost, delayed or duplicated. */
  readonly effects = { lostToCut: 0, lostToDrop: 0, lostOneWay: 0, clogged: 0, repeated: 0 };
  readonly #options: MultiServerOptions;
  readonly #servers: Servers;
  readonly #subscriptions = new Set<MemorySubscription>();
  /** The number of faults that duplicate the frames of each link. */
  readonly #repeats = new Map<MemoryLink, number>();
  readonly #filters = new Set<FrameFilter>();
  #endPartition: (() => void) | undefined;

  constructor(options: MultiServerOptions) {
    super(options);
    this.#options = options;
    this.#servers = new Servers(options.clock);
  }

  /** The number of subscriptions of live connections. */
  get subscriptions(): number {
    return this.#subscriptions.size;
  }

  override bus(name: string, options: BusOptions = {}) {
    return super.bus(name, { ...options, serverId: options.serverId ?? this.#options.serverOf?.(name) });
  }

  /**
   * Puts a link between two servers, before nodes connect to them. All frames in one direction share its queue, and a frame
   * crosses it once, however many nodes receive it.
   */
  linkServers(left: string, right: string, shape: PipeShape = {}): ServerLink {
    return this.#servers.link(left, right, shape);
  }

  /** Like `cut` with `apart`, but it replaces the previous partition, and lasts until `heal`. */
  partition(groups: readonly (readonly string[])[], options: { readonly blackHole?: boolean } = {}): void {
    this.heal();
    this.#endPartition = this.cut(groups, { ...options, apart: true });
  }

  heal(): void {
    this.#endPartition?.();
  }

  /** Duplicates the frames from `from` to `to`, until the returned function is called. No real bus does, but receivers must cope. */
  repeat(from: string, to: string): () => void {
    const link = this.link(from, to);
    addCount(this.#repeats, link, 1);
    return once(() => addCount(this.#repeats, link, -1));
  }

  /** Loses the frames that the filter chooses, until the returned function is called. */
  lose(filter: FrameFilter): () => void {
    this.#filters.add(filter);
    return () => void this.#filters.delete(filter);
  }

  /** Drops a node's connection until `reconnect`. Frames in flight to or from it are lost. */
  disconnect(name: string): void {
    this.disconnectUnnoticed(name);
    this.noticeDrop(name);
  }

  /** Holds a node's socket in both directions until the returned function is called. The node needs a `bytesPerSecond`. */
  stall(name: string): () => void {
    const pipes = Object.values(this.connections.get(name)?.socket ?? {}) as Pipe[];
    for (const pipe of pipes) pipe.stall();
    return once(() => {
      for (const pipe of pipes) pipe.resume();
    });
  }

  override add(subscription: MemorySubscription): void {
    super.add(subscription);
    this.#subscriptions.add(subscription);
  }

  override remove(subscription: MemorySubscription): void {
    this.#subscriptions.delete(subscription);
    super.remove(subscription);
  }

  override onGone(gone: MemoryConnection): void {
    super.onGone(gone);
    if (this.#options.advisories === true) this.request(gone, () => this.#announceGone(gone));
  }

  protected override onUnsubscribed(subscription: MemorySubscription): void {
    this.#servers.unsubscribed(subscription);
  }

  protected override knownSubscribers(subject: string, from: MemoryConnection): MemoryConnection[] {
    const isLinked = ({ serverId }: MemoryConnection): boolean =>
      this.#servers.route(from.serverId, serverId)?.isBroken !== true;
    const stale = this.#servers.staleSubscribers(subject, from.serverId);
    return [...super.knownSubscribers(subject, from).filter(isLinked), ...stale];
  }

  protected override route(frame: Published): void {
    const routes = this.#servers.routesFrom(frame.serverId);
    const remote = new Set<string>();
    for (const [to, subscriptions] of this.receiversOf(frame)) {
      if (routes?.has(to.serverId) === true) remote.add(to.serverId);
      else this.transmit(frame, to, subscriptions);
    }
    for (const serverId of remote) {
      through(routes?.get(serverId), frame.data.length, (isLost) => {
        for (const [to, subscriptions] of this.receiversOf(frame)) {
          if (to.serverId !== serverId) continue;
          if (isLost) this.observe(frame, to, "lostToCut");
          else this.transmit(frame, to, subscriptions);
        }
      });
    }
  }

  protected override transmit(
    frame: Published,
    to: MemoryConnection,
    subscriptions: MemorySubscription[],
  ): void {
    const { from, subject, data } = frame;
    for (const isChosen of this.#filters) {
      if (!isChosen({ from: from.name, to: to.name, subject, data })) continue;
      this.observe(frame, to, "lostOneWay");
      return;
    }
    super.transmit(frame, to, subscriptions);
  }

  protected override carry(link: MemoryLink, arrive: () => void): void {
    if ((link.faults?.extraDelayMs ?? 0) > 0) this.effects.clogged += 1;
    super.carry(link, arrive);
    if (!this.#repeats.has(link)) return;
    this.effects.repeated += 1;
    super.carry(link, arrive);
  }

  protected override observe({ from, subject, data }: Published, to: MemoryConnection, loss?: Loss): void {
    if (loss !== undefined) this.effects[loss] += 1;
    this.#options.onFrame?.({ from: from.name, to: to.name, isLost: loss !== undefined, subject, data });
  }

  #announceGone(gone: MemoryConnection): void {
    for (const other of this.connections.values()) {
      if (other === gone || !other.isUp || !this.isReachable(gone, other)) continue;
      through(this.#servers.route(gone.serverId, other.serverId), 0, (isLost) => {
        if (!isLost && other.isUp) this.answer(other, () => other.receiveAdvisory(gone.clientName));
      });
    }
  }
}
