import { Duplex } from "node:stream";
import type { Cancel, Clock } from "../../kernel/clock.ts";
import { LimitExceededError } from "../../kernel/errors.ts";

/** What the two ends of a line say to each other. */
export type LineMessage =
  /** Answered with how many lines there may be, where there are as many. */
  | { readonly kind: "open"; readonly line: string; readonly client: string }
  | { readonly kind: "data"; readonly line: string; readonly bytes: Uint8Array }
  | { readonly kind: "end"; readonly line: string }
  | { readonly kind: "close"; readonly line: string };

interface LineOptions {
  readonly id: string;
  /** The address of whoever is at the outer end. */
  readonly client: string;
  readonly clock: Clock;
  /** Resolves when the other end has taken it. */
  readonly tell: (message: LineMessage) => Promise<unknown>;
  readonly onClose: () => void;
}

/** Of one message: a bus that takes little takes this. */
const PIECE_BYTES = 32 * 1024;
/** How often the end that opened it looks whether the other one is still there. That one writes to it now and then: streams have pings. */
const LOOK_EVERY_MS = 5_000;

/** One end of a connection between two servers of the cluster, over its bus: what is written at one end is read at the other. */
export class Line extends Duplex {
  /** As sockets have it. */
  readonly remoteAddress: string;
  readonly #options: LineOptions;
  /** What was taken and has no room yet: its sender waits. */
  #makeRoom: (() => void) | undefined;
  #isClosedThere = false;
  #withdrawLook: Cancel = () => {};

  constructor(options: LineOptions) {
    super();
    this.#options = options;
    this.remoteAddress = options.client;
  }

  /** Opens the other end. What is written meanwhile comes after it. */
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

  /** From the other end. Resolves when there is room for more. */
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
    // Who does not hear it finds out when it looks.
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
