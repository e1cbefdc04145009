import type { NatsMessage, NatsServerInfo } from "../../clients/nats/client.ts";
import { type Clock, pause } from "../../kernel/clock.ts";
import { retryDelayMs } from "../../kernel/retry-delay.ts";
import { looseFields } from "../../kernel/unknown-fields.ts";
import type { Link } from "./link.ts";

/** The shortest overlap. Far more than a message needs between nearby servers, and far less than NATS's grace period of 10 s. */
const MIN_OVERLAP_MS = 1_000;

/**
 * How much of the overlap's traffic is kept in each direction. This is twice the largest window of flow control, so older
 * messages are no longer in transit on the old connection.
 */
const MAX_KEPT_BYTES = 8 * 1024 * 1024;

/** Added to the size of each kept message, so that the limit also holds for many tiny ones. */
const MESSAGE_OVERHEAD_BYTES = 128;

interface Received extends NatsMessage {
  readonly sid: string;
}

/** True if the server has announced that it will close its connections soon. */
export function isLameDuck(info: NatsServerInfo | undefined): boolean {
  return looseFields<"ldm">(info).ldm === true;
}

/**
 * The overlap of two connections while a client moves to another server. NATS keeps order only within one connection, and a
 * receiver drops a frame that a later one has overtaken. So traffic stays on the old connection, and the new one repeats it:
 *
 * 1. The new connection subscribes. What it receives is kept, and so is what the old one publishes.
 * 2. Both stay open until the subscriptions have reached all servers, and earlier messages have reached their receivers.
 * 3. The client switches. It publishes and delivers the kept messages before any newer ones.
 *
 * In each direction, the new stream thus begins before the old one ends. Receivers drop the duplicates, and nothing has to wait.
 */
export class ServerMove {
  readonly #from: Link;
  readonly #to: Link;
  readonly #published = new RecentMessages<NatsMessage>();
  readonly #received = new RecentMessages<Received>();
  readonly #ended = new AbortController();
  #hasOverlap = false;

  constructor(from: Link, to: Link) {
    this.#from = from;
    this.#to = to;
    to.attach({
      onMessage: (sid, { data, subject }) => this.#received.add({ sid, subject, data }),
      onInfo: (info) => {
        if (isLameDuck(info)) to.destroy();
      },
      onRefusal: () => to.destroy(),
      onEnd: () => this.#ended.abort(),
    });
    if (isLameDuck(to.info)) to.destroy();
  }

  /** Sends a change of subscriptions on the new connection too. */
  command(line: string): void {
    this.#to.command(line);
  }

  published(subject: string, data: Uint8Array): void {
    this.#published.add({ subject, data });
  }

  /**
   * Resolves when it is time to switch, or a connection has ended.
   *
   * @param roundTripMs the round trip to the farthest node
   */
  async overlap(clock: Clock, roundTripMs: number): Promise<void> {
    try {
      const confirmed = this.#from.ping().then(() => {
        this.#hasOverlap = true;
      });
      await Promise.all([confirmed, this.#to.ping()]);
      await pause(clock, Math.max(MIN_OVERLAP_MS, retryDelayMs(roundTripMs, 1)), this.#ended.signal);
      // The reply comes after all messages that the old server still has for this client.
      await this.#from.ping();
    } catch {
      // A connection has ended. Its handlers deal with that.
    }
  }

  /** True if the new connection can take over: the old server has confirmed every message that is not kept here. */
  get canSwitch(): boolean {
    return this.#hasOverlap && !this.#to.hasEnded;
  }

  /** Ends the overlap, and returns the kept messages, oldest first. */
  finish(): { readonly published: readonly NatsMessage[]; readonly received: readonly Received[] } {
    this.#ended.abort();
    return { published: this.#published.all(), received: this.#received.all() };
  }

  abandon(): void {
    this.#to.destroy();
  }
}

/** The latest messages, up to `MAX_KEPT_BYTES`. */
class RecentMessages<T extends NatsMessage> {
  readonly #messages = new Map<number, T>();
  #oldest = 0;
  #bytes = 0;

  add(message: T): void {
    this.#messages.set(this.#oldest + this.#messages.size, message);
    this.#bytes += sizeOf(message);
    for (; this.#bytes > MAX_KEPT_BYTES; this.#oldest += 1) {
      this.#bytes -= sizeOf(this.#messages.get(this.#oldest));
      this.#messages.delete(this.#oldest);
    }
  }

  all(): readonly T[] {
    return [...this.#messages.values()];
  }
}

function sizeOf(message: NatsMessage | undefined): number {
  return MESSAGE_OVERHEAD_BYTES + (message?.data.length ?? 0);
}
