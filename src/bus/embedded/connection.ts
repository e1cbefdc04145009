import type { NatsBusConnection } from "../nats/connection.ts";
import type { BusConnection } from "../port.ts";
import type { Host } from "./host.ts";
import type { Takeover } from "./takeover.ts";

/** A connection to the embedded broker. On the hosting node, it also owns the broker. */
export class EmbeddedConnection implements BusConnection {
  readonly #inner: NatsBusConnection;
  readonly #host: Host;
  readonly #takeover: Takeover;
  #closing: Promise<void> | undefined;

  constructor(inner: NatsBusConnection, host: Host, takeover: Takeover) {
    this.#inner = inner;
    this.#host = host;
    this.#takeover = takeover;
  }

  get serverId(): string {
    return this.#inner.serverId;
  }

  get epoch(): number {
    return this.#inner.epoch;
  }

  get connected(): boolean {
    return this.#inner.connected;
  }

  get maxPayload(): number {
    return this.#inner.maxPayload;
  }

  /** True if this connection hosts the broker in this process. */
  get isHosting(): boolean {
    return this.#host.isHosting;
  }

  /** Subscribes to a subject. Idempotent, and survives reconnects. `tag` marks the subscription as optional. */
  subscribe(subject: string, tag?: object): void {
    this.#inner.subscribe(subject, tag);
  }

  /** Ends the subscription to a subject. */
  unsubscribe(subject: string): void {
    this.#inner.unsubscribe(subject);
  }

  /** Drops all optional subscriptions while disconnected. Returns false if they must be unsubscribed one by one. */
  forgetOptional(): boolean {
    return this.#inner.forgetOptional();
  }

  /** Sends `data` without copying it. Returns false if it exceeds `maxPayload`, or the connection is down or closed. */
  publish(subject: string, data: Uint8Array): boolean {
    return this.#inner.publish(subject, data);
  }

  /** Asks whether the subject has a subscriber, and triggers `onNoResponders` if not. Returns false if it could not ask. */
  probe(subject: string): boolean {
    return this.#inner.probe(subject);
  }

  /** Resolves when the broker has accepted everything published so far. Rejects if the connection drops first. */
  flush(): Promise<void> {
    return this.#inner.flush();
  }

  /** Resolves when the broker has accepted the new subscriptions, and a test message on each subject. Rejects on a refusal or close. */
  confirm(...subjects: readonly string[]): Promise<void> {
    return this.#inner.confirm(...subjects);
  }

  /** Writes to the socket now, instead of in a microtask. */
  writeNow(): void {
    this.#inner.writeNow();
  }

  /** Stops reading from the socket for the rest of this event-loop turn. */
  readLater(): void {
    this.#inner.readLater();
  }

  /** Flushes pending messages, then closes the connection, and the broker if this node hosts it. Idempotent. */
  close(): Promise<void> {
    this.#closing ??= this.#shutDown();
    return this.#closing;
  }

  /**
   * Closes the client first, while the broker can still take its pending messages. Then closes the broker for another node to
   * take over.
   */
  async #shutDown(): Promise<void> {
    this.#takeover.stop();
    await this.#inner.close();
    await this.#host.close();
  }
}
