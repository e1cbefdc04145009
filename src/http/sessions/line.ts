import { Duplex } from "node:stream";
import type { Cancel, Clock } from "../../kernel/clock.ts";
import { LimitExceededError } from "../../kernel/errors.ts";

/** The messages that the two ends of a tunnel exchange. */
export type LineMessage =
  /** If the receiver has reached its tunnel limit, it replies with that limit. */
  | { readonly kind: "open"; readonly line: string; readonly client: string }
  | { readonly kind: "data"; readonly line: string; readonly bytes: Uint8Array }
  | { readonly kind: "end"; readonly line: string }
  | { readonly kind: "close"; readonly line: string };

interface LineOptions {
  readonly id: string;
  /** The address of the HTTP client whose request is forwarded. */
  readonly client: string;
  readonly clock: Clock;
  /** Sends a message to the other end. Resolves when that end has accepted it. */
  readonly tell: (message: LineMessage) => Promise<unknown>;
  readonly onClose: () => void;
}

/** Maximum data bytes per message, small enough for a bus with a low payload limit. */
const PIECE_BYTES = 32 * 1024;
/** How often the opening end checks that the other end is alive. The other end needs no check, because its streams send pings. */
const LOOK_EVERY_MS = 5_000;

/** One end of a tunnel: a duplex byte stream between two servers of the cluster, carried over the bus. */
export class Line extends Duplex {
  /** The client's address, under the same property name as on a socket. */
  readonly remoteAddress: string;
  readonly #options: LineOptions;
  /** Backpressure: acknowledges the last received chunk once the read buffer has room. The sender waits until then. */
  #makeRoom: (() => void) | undefined;
  #isClosedThere = false;
  #withdrawLook: Cancel = () => {};

  constructor(options: LineOptions) {
    super();
    this.#options = options;
    this.remoteAddress = options.client;
  }

  /** Asks the other server to open its end. Data written in the meantime is sent after that request. */
  open(): this {
    const { client, id } = this.#options;
    this.#tell({ kind: "open", line: id, client }).then(
      (most) => {
        if (typeof most !== "number") return;
        const why = "Too many requests are being forwarded to the server of the session";
        this.destroy(new LimitExceededError("connections", most, why));
      },
      (error) => this.destroy(error),
    );
    this.#lookLater();
    return this;
  }

  /** Handles a message from the other end. If the read buffer is full, returns a promise that resolves when there is room. */
  hear(message: LineMessage): Promise<void> | undefined {
    if (message.kind === "close") {
      this.#isClosedThere = true;
      this.destroy();
    } else if (message.kind === "end") this.push(null);
    else if (message.kind === "data" && message.bytes.length > 0 && !this.push(message.bytes))
      return new Promise((resolve) => {
        this.#makeRoom = resolve;
      });
    return undefined;
  }

  override _read(): void {
    this.#makeRoom?.();
    this.#makeRoom = undefined;
  }

  override _writev(chunks: { readonly chunk: Buffer }[], done: (error?: Error | null) => void): void {
    this.#write(Buffer.concat(chunks.map(({ chunk }) => chunk))).then(() => done(), done);
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#tell({ kind: "end", line: this.#options.id }).then(() => done(), done);
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    const { id, onClose } = this.#options;
    this.#withdrawLook();
    this._read();
    onClose();
    const isOver = this.readableEnded && this.writableFinished;
    // If this message is lost, the other end finds out at its next liveness check.
    if (!isOver && !this.#isClosedThere) this.#tell({ kind: "close", line: id }).catch(() => {});
    done(error);
  }

  async #write(bytes: Buffer): Promise<void> {
    for (let from = 0; from < bytes.length; from += PIECE_BYTES)
      await this.#data(bytes.subarray(from, from + PIECE_BYTES));
  }

  #data(bytes: Uint8Array): Promise<unknown> {
    return this.#tell({ kind: "data", line: this.#options.id, bytes });
  }

  async #tell(message: LineMessage): Promise<unknown> {
    return this.#options.tell(message);
  }

  #lookLater(): void {
    this.#withdrawLook = this.#options.clock.after(LOOK_EVERY_MS, () => {
      this.#data(new Uint8Array()).then(
        () => {
          if (!this.destroyed) this.#lookLater();
        },
        (error) => this.destroy(error),
      );
    });
  }
}
