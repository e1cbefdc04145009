import type { NatsMessage, NatsServerInfo, ServerRefusal } from "../../clients/nats/client.ts";
import { type Clock, pause } from "../../kernel/time/clock.ts";
import { MIN_RETRY_MS, retryDelayMs } from "../../kernel/time/retry-delay.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import type { PingServers } from "../port.ts";
import type { Link } from "./link.ts";

/** How often a marker is sent before the new server counts as cut off from the old one. That takes 4.5 s. */
const MAX_MARKERS = 4;

/** The same once a marker has crossed one way. The way back may only be stalled, so it gets 9.3 s. */
const MAX_MARKERS_AFTER_ARRIVAL = 5;

/**
 * The shortest overlap. It covers what no reply can show: a gateway of the new server that connects a little after the others,
 * and a peer that moves at the same time.
 */
export const MIN_OVERLAP_MS = 1_000;

/** Twice what flow control lets this node send to one peer. The switch sends all of it at once, so it must not be much more. */
const MAX_PUBLISHED_BYTES = 8 * 1024 * 1024;

/** Twice what flow control lets all peers together send to this node. */
const MAX_RECEIVED_BYTES = 32 * 1024 * 1024;

/** Added to the size of each kept message, so that the limit also holds for many tiny ones. */
const MESSAGE_OVERHEAD_BYTES = 128;

/**
 * The new server passes each subscription on to the others, and markers and heartbeats wait behind that. A batch is about 500 KB.
 * Smaller ones would slow down the move of a busy node, which needs two turns of its event loop for each.
 */
export const SUBSCRIPTIONS_PER_BATCH = 10_000;

interface MoveOptions {
  readonly clock: Clock;
  /** The commands that subscribe the new connection, that of `markerSubject` first. */
  readonly subscriptions: Iterator<string>;
  /** A subject that both connections receive, also with a suffix, and that nothing but this move publishes to. */
  readonly markerSubject: string;
  readonly pingServers: PingServers | undefined;
  onRefusal(error: ServerRefusal): void;
}

interface Received extends NatsMessage {
  readonly sid: number;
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
 * 2. A marker goes from the new connection to the old one and back. The two servers are thus connected. With many
 *    subscriptions, these two steps are repeated for each batch.
 * 3. A peer on each server is heard on the new connection, and then replies to a ping on the old one. So the old connection has
 *    carried all messages to and from that server that are not kept.
 * 4. The client switches. It publishes and delivers the kept messages before any newer ones.
 *
 * In each direction, the new stream thus begins before the old one ends. Receivers drop the duplicates, and nothing has to wait.
 */
export class ServerMove {
  readonly #from: Link;
  readonly #to: Link;
  readonly #options: MoveOptions;
  readonly #published = new RecentMessages<NatsMessage>(MAX_PUBLISHED_BYTES);
  readonly #received = new RecentMessages<Received>(MAX_RECEIVED_BYTES);
  readonly #ended = new AbortController();
  /** Aborts when a marker has returned, or the move has ended. */
  #markersDone = new AbortController();
  /** Differs for each batch, so that a repeated marker does not confirm the next one. */
  #marker: string;
  #hasMarkerArrived = false;
  #hasMarkerReturned = false;
  #isSubscribed = false;
  #isComplete = false;

  constructor(from: Link, to: Link, options: MoveOptions) {
    this.#from = from;
    this.#to = to;
    this.#options = options;
    this.#marker = options.markerSubject;
    to.attach({
      onMessage: (sid, { data, subject }) => {
        if (subject === this.#marker) this.#markerReturned();
        else this.#received.add({ sid, subject, data });
      },
      onInfo: (info) => {
        if (isLameDuck(info)) to.destroy();
      },
      onRefusal: (error) => {
        options.onRefusal(error);
        to.destroy();
      },
      onEnd: () => this.#end(),
    });
    if (isLameDuck(to.info)) to.destroy();
    if (to.hasEnded) this.#end();
  }

  /** Sends a change of subscriptions on the new connection too. */
  command(line: string): void {
    this.#to.command(line);
  }

  published(subject: string, data: Uint8Array): void {
    this.#published.add({ subject, data });
  }

  /** Called for each message on the old connection. */
  receivedOnOld(subject: string): void {
    if (subject !== this.#marker) return;
    this.#hasMarkerArrived = true;
    this.#sendMarker(this.#from);
  }

  /** Resolves when it is time to switch, the new server proves to be cut off, or a connection has ended. */
  async overlap(): Promise<void> {
    for (let batch = 0; !this.#isSubscribed && !this.#ended.signal.aborted; batch += 1) {
      if (batch > 0) this.#marker = `${this.#options.markerSubject}-${batch}`;
      this.#subscribeBatch();
      await this.#exchangeMarkers();
      if (!this.#hasMarkerReturned) return;
    }
    if (!this.canSwitch) return;
    // The first replies make sure that the new connection hears from every server.
    await Promise.all([this.#pingServers(), this.#pause(MIN_OVERLAP_MS)]);
    while (!this.#ended.signal.aborted && !(await this.#confirmOverlap())) await this.#pause(MIN_RETRY_MS);
    // The reply comes after all messages that the old server still has for this client.
    if (!this.#ended.signal.aborted) await this.#from.ping().catch(() => undefined);
    this.#isComplete = !this.#ended.signal.aborted;
  }

  /** True once a switch is sure to lose nothing. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** True if the new connection can take over. If the old one ends first, that saves more messages than a reconnect. */
  get canSwitch(): boolean {
    return this.#isSubscribed && this.#hasMarkerReturned && !this.#to.hasEnded;
  }

  /** Ends the overlap, and returns the kept messages, oldest first. */
  finish(): { readonly published: readonly NatsMessage[]; readonly received: readonly Received[] } {
    this.#end();
    return { published: this.#published.all(), received: this.#received.all() };
  }

  abandon(): void {
    this.#to.destroy();
  }

  #subscribeBatch(): void {
    for (let sent = 0; sent < SUBSCRIPTIONS_PER_BATCH && !this.#isSubscribed; sent += 1) {
      const line = this.#options.subscriptions.next();
      if (line.done === true) this.#isSubscribed = true;
      else this.#to.command(line.value);
    }
  }

  async #exchangeMarkers(): Promise<void> {
    this.#hasMarkerReturned = false;
    this.#markersDone = new AbortController();
    const done = this.#markersDone.signal;
    const limit = (): number => (this.#hasMarkerArrived ? MAX_MARKERS_AFTER_ARRIVAL : MAX_MARKERS);
    for (let sent = 0; !done.aborted && sent < limit(); sent += 1) {
      this.#sendMarker(this.#to);
      await pause(this.#options.clock, retryDelayMs(0, sent), done);
    }
  }

  #markerReturned(): void {
    this.#hasMarkerReturned = true;
    this.#markersDone.abort();
  }

  #end(): void {
    this.#ended.abort();
    this.#markersDone.abort();
  }

  #sendMarker(link: Link): void {
    link.publish(this.#marker, new Uint8Array(0));
  }

  /** Runs step 3 once. It proves nothing if so much traffic passes meanwhile that some of that is not kept. */
  async #confirmOverlap(): Promise<boolean> {
    const heard = new Set(this.#received.all().map(({ subject }) => subject));
    const checks = [this.#published.watch(), this.#received.watch()];
    const replies = await this.#pingServers();
    return replies?.every((subject) => heard.has(subject)) === true && checks.every((isKept) => isKept());
  }

  #pingServers(): ReturnType<PingServers> {
    return this.#options.pingServers?.(this.#ended.signal) ?? Promise.resolve([]);
  }

  #pause(ms: number): Promise<void> {
    return pause(this.#options.clock, ms, this.#ended.signal);
  }
}

/** The latest messages, up to a total size. */
class RecentMessages<T extends NatsMessage> {
  readonly #messages = new Map<number, T>();
  readonly #maxBytes: number;
  #oldest = 0;
  #bytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  add(message: T): void {
    this.#messages.set(this.#oldest + this.#messages.size, message);
    this.#bytes += sizeOf(message);
    for (; this.#bytes > this.#maxBytes; this.#oldest += 1) {
      this.#bytes -= sizeOf(this.#messages.get(this.#oldest));
      this.#messages.delete(this.#oldest);
    }
  }

  /** Returns a function that tells whether all messages added from now on are still kept. */
  watch(): () => boolean {
    const next = this.#oldest + this.#messages.size;
    return () => this.#oldest <= next;
  }

  all(): readonly T[] {
    return [...this.#messages.values()];
  }
}

function sizeOf(message: NatsMessage | undefined): number {
  return MESSAGE_OVERHEAD_BYTES + (message?.data.length ?? 0);
}
