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

  subscribe(subject: string, tag?: object): void {
    this.#inner.subscribe(subject, tag);
  }

  unsubscribe(subject: string): void {
    this.#inner.unsubscribe(subject);
  }

  forgetOptional(): boolean {
    return this.#inner.forgetOptional();
  }

  publish(subject: string, data: Uint8Array): boolean {
    return this.#inner.publish(subject, data);
  }

  probe(subject: string): boolean {
    return this.#inner.probe(subject);
  }

  flush(): Promise<void> {
    return this.#inner.flush();
  }

  confirm(...subjects: readonly string[]): Promise<void> {
    return this.#inner.confirm(...subjects);
  }

  writeNow(): void {
    this.#inner.writeNow();
  }

  readLater(): void {
    this.#inner.readLater();
  }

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
