import { Duplex } from "node:stream";
import { z } from "zod";
import { LimitExceededError } from "../../../kernel/errors/errors.ts";
import type { Cancel, Clock } from "../../../kernel/time/clock.ts";

const line = z.string().max(64);

/** The messages that the two ends of a tunnel exchange. */
export const tunnelMessage = z.discriminatedUnion("kind", [
  // If the receiver has reached its tunnel limit, it replies with that limit.
  z.object({ kind: z.literal("open"), line, client: z.string().max(64) }),
  z.object({ kind: z.literal("data"), line, bytes: z.instanceof(Uint8Array<ArrayBufferLike>) }),
  z.object({ kind: z.literal("end"), line }),
  z.object({ kind: z.literal("close"), line }),
]);
type TunnelMessage = z.output<typeof tunnelMessage>;

interface TunnelOptions {
  readonly id: string;
  /** The address of the HTTP client whose request is forwarded. */
  readonly client: string;
  readonly clock: Clock;
  /** Sends a message to the other end. Resolves when that end has accepted it. */
  readonly send: (message: TunnelMessage) => Promise<unknown>;
  readonly onClose: () => void;
}

/** Maximum data bytes per message, small enough for a bus with a low payload limit. */
const CHUNK_BYTES = 32 * 1024;
/**
 * How often the opening end checks the other end. A request that waits has no call pending, so nothing else reports a crash, or a
 * `close` that a gap or a full outbox has dropped. The other end needs no check, because its streams send pings.
 */
const PROBE_EVERY_MS = 5_000;

/** One end of a tunnel: a duplex byte stream between two servers of the cluster, carried over the bus. */
export class Tunnel extends Duplex {
  /** The client's address, under the same property name as on a socket. */
  readonly remoteAddress: string;
  readonly #options: TunnelOptions;
  /** Backpressure: acknowledges the last received chunk once the read buffer has room. The sender waits until then. */
  #resumeSender: (() => void) | undefined;
  #isClosedByPeer = false;
  #cancelProbe: Cancel = () => {};

  constructor(options: TunnelOptions) {
    super();
    this.#options = options;
    this.remoteAddress = options.client;
  }

  /** Asks the other server to open its end. Data written in the meantime is sent after that request. */
  open(): this {
    const { client, id } = this.#options;
    this.#send({ kind: "open", line: id, client }).then(
      (limit) => {
        if (typeof limit !== "number") return;
        const why = "Too many requests are being forwarded to the server of the session";
        this.destroy(new LimitExceededError("connections", limit, why));
      },
      (error) => this.destroy(error),
    );
    this.#scheduleProbe();
    return this;
  }

  /** Handles a message from the other end. If the read buffer is full, returns a promise that resolves when there is room. */
  receive(message: TunnelMessage): Promise<void> | undefined {
    if (message.kind === "close") {
      this.#isClosedByPeer = true;
      this.destroy();
    } else if (message.kind === "end") this.push(null);
    else if (message.kind === "data" && message.bytes.length > 0 && !this.push(message.bytes))
      return new Promise((resolve) => {
        this.#resumeSender = resolve;
      });
    return undefined;
  }

  override _read(): void {
    this.#resumeSender?.();
    this.#resumeSender = undefined;
  }

  override _writev(chunks: { readonly chunk: Buffer }[], done: (error?: Error | null) => void): void {
    this.#write(Buffer.concat(chunks.map(({ chunk }) => chunk))).then(() => done(), done);
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#send({ kind: "end", line: this.#options.id }).then(() => done(), done);
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    const { id, onClose } = this.#options;
    this.#cancelProbe();
    this._read();
    onClose();
    const isFinished = this.readableEnded && this.writableFinished;
    // If this message is lost, the other end finds out at its next liveness check.
    if (!isFinished && !this.#isClosedByPeer) this.#send({ kind: "close", line: id }).catch(() => {});
    done(error);
  }

  async #write(bytes: Buffer): Promise<void> {
    for (let from = 0; from < bytes.length; from += CHUNK_BYTES)
      await this.#sendData(bytes.subarray(from, from + CHUNK_BYTES));
  }

  #sendData(bytes: Uint8Array): Promise<unknown> {
    return this.#send({ kind: "data", line: this.#options.id, bytes });
  }

  async #send(message: TunnelMessage): Promise<unknown> {
    return this.#options.send(message);
  }

  #scheduleProbe(): void {
    this.#cancelProbe = this.#options.clock.after(PROBE_EVERY_MS, () => {
      this.#sendData(new Uint8Array()).then(
        () => {
          if (!this.destroyed) this.#scheduleProbe();
        },
        (error) => this.destroy(error),
      );
    });
  }
}
