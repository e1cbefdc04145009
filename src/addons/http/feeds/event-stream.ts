import type { ServerResponse } from "node:http";
import { Socket } from "node:net";
import type { Cancel, Clock } from "../../../kernel/time/clock.ts";

interface EventStreamOptions {
  readonly response: ServerResponse;
  readonly clock: Clock;
  /** How long the client may leave written data unread before the stream is closed, in milliseconds. */
  readonly stallMs: number;
  /** Default: `PING_EVERY_MS`. */
  readonly pingMs?: number | undefined;
  readonly headers?: Readonly<Record<string, string>>;
  readonly onWritable: () => void;
  readonly onClose: () => void;
}

/** Ping interval. Proxies close connections that are idle for a minute. */
const PING_EVERY_MS = 15_000;
/** How long a client waits before it reconnects. */
const RETRY_MS = 1_000;
const KEEP_ALIVE_AFTER_MS = 5_000;

/** A server-sent event stream to one client, with backpressure: it is not writable until the client has read the buffered data. */
export class SseStream {
  readonly #options: EventStreamOptions;
  #cancelPing: Cancel | undefined;
  #cancelStallTimer: Cancel | undefined;
  #isWritable = true;
  #isClosed = false;

  constructor(options: EventStreamOptions) {
    this.#options = options;
    const { headers, response } = options;
    response.writeHead(200, {
      ...headers,
      "content-type": "text/event-stream; charset=utf-8",
      "cache-control": "no-store",
      // Without this header, nginx holds events back until its buffer is full.
      "x-accel-buffering": "no",
    });
    // A request forwarded from another server has no TCP socket here.
    if (response.socket instanceof Socket) response.socket.setKeepAlive(true, KEEP_ALIVE_AFTER_MS);
    response.on("close", () => this.#closed());
    response.on("drain", () => this.#drained());
    // Ignore errors: a connection reset by the client is followed by `close`.
    response.on("error", () => {});
    this.write(`retry: ${RETRY_MS}\n\n`);
    this.#schedulePing();
  }

  get isWritable(): boolean {
    return this.#isWritable && !this.#isClosed;
  }

  /** Buffers the text even if the client is not ready, so callers must check `isWritable` first. */
  write(text: string): void {
    if (this.#isClosed || this.#options.response.write(text)) return;
    if (!this.#isWritable) return;
    this.#isWritable = false;
    this.#cancelStallTimer = this.#options.clock.after(this.#options.stallMs, () => this.destroy());
  }

  end(finalText = ""): void {
    if (this.#isClosed) return;
    const { clock, response, stallMs } = this.#options;
    response.end(finalText);
    this.#closed();
    // A client that does not read would otherwise keep the connection and its buffered data alive forever.
    response.once(
      "close",
      clock.after(stallMs, () => response.destroy()),
    );
  }

  destroy(): void {
    this.#options.response.destroy();
    this.#closed();
  }

  #drained(): void {
    this.#cancelStallTimer?.();
    this.#isWritable = true;
    if (!this.#isClosed) this.#options.onWritable();
  }

  #schedulePing(): void {
    this.#cancelPing = this.#options.clock.after(this.#options.pingMs ?? PING_EVERY_MS, () => {
      if (this.isWritable) this.write(": still here\n\n");
      this.#schedulePing();
    });
  }

  #closed(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cancelPing?.();
    this.#cancelStallTimer?.();
    this.#options.onClose();
  }
}

/**
 * Formats a server-sent event.
 *
 * @param text a single line, such as JSON
 */
export function sseEvent(event: string, text: string, id?: string): string {
  return `${id === undefined ? "" : `id: ${id}\n`}event: ${event}\ndata: ${text}\n\n`;
}
