import type { BusConnection, BusConnectOptions } from "../../bus/port.ts";
import { BusClosedError } from "../../kernel/errors/errors.ts";
import type { Pipe } from "./pipe.ts";

/** The operations that a connection needs from its network. */
export interface Transport {
  readonly maxPayload: number;
  add(subscription: MemorySubscription): void;
  remove(subscription: MemorySubscription): void;
  publish(from: MemoryConnection, subject: string, data: Uint8Array): void;
  probe(from: MemoryConnection, subject: string): void;
  /** Calls back when the bus has accepted everything published so far. */
  flush(from: MemoryConnection, taken: () => void): void;
  onGone(connection: MemoryConnection): void;
}

export interface MemorySubscription {
  readonly connection: MemoryConnection;
  readonly pattern: string;
  isLive: boolean;
}

/** The two directions between a node and its server. */
export interface Socket {
  readonly up: Pipe;
  readonly down: Pipe;
}

/** One node's connection to a `MemoryNetwork`. The network drops, revives, pauses and ends it. */
export class MemoryConnection implements BusConnection {
  /** The connection's name in the network, which faults refer to. */
  readonly name: string;
  readonly clientName: string;
  /** Incremented at each drop, so that frames that were in flight before it are lost. */
  drops = 0;
  /** How many frames were published, and how many of them the bus has confirmed. Confirmed frames survive a drop. */
  published = 0;
  confirmed = 0;
  serverId: string;
  epoch = 1;
  /** Undefined if the bandwidth is unlimited. */
  readonly socket: Socket | undefined;
  /** Passes input to the node. A busy node takes it later. */
  read = (deliver: () => void): void => deliver();
  readonly #transport: Transport;
  readonly #options: BusConnectOptions;
  readonly #subscriptions = new Map<string, MemorySubscription>();
  readonly #flushes = new Set<(error: Error) => void>();
  #isUp = true;
  /** True if the node has been notified of the last drop. */
  #knowsOfDrop = false;
  #hasEnded = false;
  /** Callbacks buffered while the node is paused. */
  #buffered: (() => void)[] | undefined;

  constructor(
    name: string,
    serverId: string,
    transport: Transport,
    options: BusConnectOptions,
    socket?: Socket,
  ) {
    this.name = name;
    this.socket = socket;
    this.clientName = options.clientName;
    this.serverId = serverId;
    this.#transport = transport;
    this.#options = options;
  }

  /** The state as the node sees it: a drop may not have been noticed yet. */
  get connected(): boolean {
    return (this.#isUp || !this.#knowsOfDrop) && !this.#hasEnded;
  }

  /** The actual state of the connection. */
  get isUp(): boolean {
    return this.#isUp && !this.#hasEnded;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  get maxPayload(): number {
    return this.#transport.maxPayload;
  }

  subscribe(subject: string): void {
    if (this.#hasEnded || this.#subscriptions.has(subject)) return;
    const subscription = { connection: this, pattern: subject, isLive: true };
    this.#subscriptions.set(subject, subscription);
    if (this.#isUp) this.#transport.add(subscription);
  }

  unsubscribe(subject: string): void {
    const subscription = this.#subscriptions.get(subject);
    if (subscription === undefined) return;
    subscription.isLive = false;
    this.#subscriptions.delete(subject);
    if (this.isUp) this.#transport.remove(subscription);
  }

  publish(subject: string, data: Uint8Array): boolean {
    if (!this.connected || data.length > this.maxPayload) return false;
    // An empty message is a probe that wants no reply, so it is not delivered. Until a drop is noticed, frames are silently lost.
    if (data.length > 0 && this.#isUp) this.#transport.publish(this, subject, data);
    return true;
  }

  probe(subject: string): boolean {
    if (!this.connected) return false;
    if (this.#isUp) this.#transport.probe(this, subject);
    return true;
  }

  flush(): Promise<void> {
    if (!this.connected) return Promise.reject(new BusClosedError("The bus is not connected."));
    return new Promise((resolve, reject) => {
      this.#flushes.add(reject);
      if (!this.#isUp) return;
      this.#transport.flush(this, () => {
        this.#flushes.delete(reject);
        this.read(resolve);
      });
    });
  }

  /** Closes the connection. Frames that were already sent still arrive. */
  close(): Promise<void> {
    if (!this.#hasEnded) {
      this.end();
      this.#rejectFlushes();
    }
    return Promise.resolve();
  }

  receive(subscriptions: readonly MemorySubscription[], subject: string, data: Uint8Array): void {
    this.#dispatch(() => {
      for (const subscription of subscriptions) {
        if (subscription.isLive && !this.#hasEnded) this.#options.onMessage(subject, data);
      }
    });
  }

  receiveNoResponders(subject: string): void {
    this.#dispatch(() => this.#options.onNoResponders(subject));
  }

  receiveAdvisory(clientName: string): void {
    this.#dispatch(() => this.#options.onStatus({ kind: "advisory", clientName }));
  }

  /** Drops the connection without notifying the node. Its publishes still succeed, but are lost. */
  dropSilently(): void {
    if (!this.isUp) return;
    this.#isUp = false;
    this.#knowsOfDrop = false;
    this.drops += 1;
    this.socket?.up.reset();
    this.socket?.down.reset();
    for (const subscription of this.#subscriptions.values()) this.#transport.remove(subscription);
    this.#transport.onGone(this);
  }

  noticeDrop(): void {
    if (this.#isUp || this.#knowsOfDrop || this.#hasEnded) return;
    this.#knowsOfDrop = true;
    this.#rejectFlushes();
    this.#dispatch(() => this.#options.onStatus({ kind: "disconnected" }));
  }

  reconnect(serverId: string): void {
    if (this.#isUp || this.#hasEnded) return;
    this.noticeDrop();
    this.#isUp = true;
    this.epoch += 1;
    this.serverId = serverId;
    for (const subscription of this.#subscriptions.values()) this.#transport.add(subscription);
    const epoch = this.epoch;
    this.#dispatch(() => this.#options.onStatus({ kind: "connected", epoch, serverId }));
  }

  /** Ends the connection permanently, without notifying its own node. */
  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#buffered = undefined;
    this.socket?.down.reset();
    if (!this.#isUp) return;
    for (const subscription of this.#subscriptions.values()) this.#transport.remove(subscription);
    this.#transport.onGone(this);
  }

  pause(): void {
    this.#buffered ??= [];
  }

  resume(): void {
    const buffered = this.#buffered;
    this.#buffered = undefined;
    for (const call of buffered ?? []) this.#dispatch(call);
  }

  #dispatch(call: () => void): void {
    if (this.#hasEnded) return;
    if (this.#buffered !== undefined) this.#buffered.push(call);
    else this.read(call);
  }

  #rejectFlushes(): void {
    for (const reject of this.#flushes)
      reject(new BusClosedError("The connection to the bus was lost before everything was sent."));
    this.#flushes.clear();
  }
}
