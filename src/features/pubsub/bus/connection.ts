import type { BusConnection, BusConnectOptions, BusStatus } from "../../../bus/port.ts";
import { BusClosedError } from "../../../kernel/errors/errors.ts";
import { waitAtMost } from "../../../kernel/time/clock.ts";
import type { NodeParts } from "../../../node/assemble-node.ts";
import { ReadThrottle } from "../../../node/messaging/read-throttle.ts";

/** How long `stop()` waits for a connection that is still being opened, to send what is queued for it. */
const OPEN_WAIT_MS = 1_000;

/** How long `stop()` waits for the server to take a backlog of messages. */
const BACKLOG_WAIT_MS = 5_000;

/** For how many ticks a refused reconnect counts as an outage, which callers wait out, and not as a failure. */
const REFUSED_TICKS = 3;

/** How long a server may take to reply to `checkServer`. */
const SILENT_MS = 1_000;

const NOT_OPENED =
  'Topics with routing "bus" need a second connection to NATS, and it cannot be opened. This node keeps trying.';
/** The server then logs an expired JWT, or "Slow Consumer" if the node read too slowly. */
const LOST =
  'The connection for topics with routing "bus" was lost for a while, so this node may have missed messages. For the cause, see earlier warnings or the log of the NATS server.';
const CUT_SHORT =
  'The NATS server closed the connection for topics with routing "bus" during its move, so this node may have missed messages. Raise lame_duck_grace_period.';
const NOT_SENT =
  'This node stops before NATS has taken all its messages for topics with routing "bus". Await flushed() before stop().';

interface Listener extends Required<Pick<BusConnectOptions, "onMessage" | "onRefusal" | "pingServers">> {
  onOpened(): void;
  onOpenFailed(error: unknown): void;
  onDisconnected(): void;
  onReconnected(): void;
  onIncompleteMove(): void;
}

/**
 * The connection that carries topics: a second one if the bus can open it, and otherwise the node's own. When a subscriber hangs
 * and its buffer in NATS fills, the server pauses every connection that sends to it, for up to a second at each message. No
 * heartbeat may wait in either of the two.
 */
export class TopicConnection {
  readonly isShared: boolean;
  /** Undefined until it has been opened. */
  bus: BusConnection | undefined;
  /** Why the last attempt to open it has failed. Undefined once it is open. */
  failure: { readonly cause: unknown } | undefined;
  readonly #parts: NodeParts;
  readonly #listener: Listener;
  readonly #closing = new AbortController();
  /** The epochs of connections that have closed for good. Peers drop frames with a lower epoch than they have seen. */
  #pastEpochs = 0;
  #opening: Promise<void> | undefined;
  /** The epoch of the node's own connection when this one was lost, or 0 if that was down too. */
  #nodeEpoch = 0;
  /** Why it cannot reconnect, and for how many ticks the node has been connected without it. */
  #refusal: { readonly message: string; ticks: number } | undefined;

  constructor(parts: NodeParts, listener: Listener) {
    this.#parts = parts;
    this.#listener = listener;
    this.isShared = parts.connection.connectAgain === undefined;
    if (this.isShared) this.bus = parts.connection;
  }

  get connected(): boolean {
    return this.bus?.connected === true;
  }

  get epoch(): number {
    return this.#pastEpochs + (this.bus?.epoch ?? 0);
  }

  get maxPayload(): number {
    return (this.bus ?? this.#parts.connection).maxPayload;
  }

  flush(): Promise<void> {
    return this.bus?.flush() ?? Promise.reject(new BusClosedError("The bus is not connected."));
  }

  /** Does nothing if the connection exists, or is being opened. */
  open(): void {
    if (this.bus !== undefined || !this.#parts.connection.connected) return;
    this.#opening ??= this.#open().finally(() => {
      this.#opening = undefined;
    });
  }

  /** Call it once a second. */
  tick(): void {
    this.open();
    if (this.#refusal === undefined || !this.#parts.connection.connected) return;
    this.#refusal.ticks += 1;
    if (this.#refusal.ticks >= REFUSED_TICKS) this.#fail(new Error(this.#refusal.message));
  }

  /** Called for each status of the node's own connection. */
  onNodeStatus(status: BusStatus): void {
    if (this.isShared) this.#onChange(status);
    else if (status.kind === "connected") this.checkServer();
  }

  /** Changes to another server if this one has frozen. The node's failure detection watches only its own connection. */
  checkServer(): void {
    if (!this.isShared) this.bus?.failOverIfSilent?.(SILENT_MS);
  }

  /** Calls `sendRest` once the connection is open or has failed to open, then closes it. Never rejects. */
  async close(sendRest: () => Promise<void>, hasMessages: boolean): Promise<void> {
    if (hasMessages && this.#opening !== undefined)
      await waitAtMost(this.#parts.core.clock, OPEN_WAIT_MS, this.#opening);
    await sendRest();
    this.#closing.abort();
    await this.#opening;
    if (hasMessages) await this.#awaitBacklog();
    if (!this.isShared) await this.bus?.close().catch(() => undefined);
  }

  async #awaitBacklog(): Promise<void> {
    const { core, log } = this.#parts;
    let isTaken = false;
    const taken = this.flush().then(() => {
      isTaken = true;
    });
    await waitAtMost(core.clock, BACKLOG_WAIT_MS, taken);
    if (!isTaken) log.warn({}, NOT_SENT);
  }

  async #open(): Promise<void> {
    const { connection, core, runQueue } = this.#parts;
    const { signal } = this.#closing;
    const throttle = new ReadThrottle(core, { readLater: () => this.bus?.readLater?.() });
    try {
      this.bus = await connection.connectAgain?.({
        // Not a node id, so that its disconnect advisory is not taken for the node's.
        clientName: `${core.self} topics`,
        signal,
        clock: core.clock,
        random: core.random.fork("topics"),
        onMessage: (subject, data, tag) => {
          core.counts.framesReceived += 1;
          core.counts.bytesReceived += data.length;
          if (signal.aborted) return;
          runQueue.runAfterRead();
          this.#listener.onMessage(subject, data, tag);
          throttle.recordFrame(data.length);
        },
        onNoResponders: () => {},
        onRefusal: this.#listener.onRefusal,
        pingServers: this.#listener.pingServers,
        onStatus: (status) => this.#onOwnStatus(status),
      });
      this.failure = undefined;
      if (signal.aborted) return;
      if (this.#pastEpochs === 0) this.#listener.onOpened();
      else this.#listener.onReconnected();
    } catch (error) {
      if (!signal.aborted && connection.connected) this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    this.failure = { cause: error };
    this.#parts.log.error({ error }, NOT_OPENED);
    this.#listener.onOpenFailed(error);
  }

  #onOwnStatus(status: BusStatus): void {
    const { connection, log } = this.#parts;
    if (this.#closing.signal.aborted) return;
    switch (status.kind) {
      case "warning":
        log.warn({ bus: status.message }, "The connection for topics reported a problem.");
        if (!this.connected) this.#refusal ??= { message: status.message, ticks: 0 };
        break;
      case "disconnected":
        this.#nodeEpoch = connection.connected ? connection.epoch : 0;
        break;
      case "connected":
        this.#refusal = undefined;
        this.failure = undefined;
        // If both connections were lost, the node reports the outage of the first.
        if (connection.connected && connection.epoch === this.#nodeEpoch) log.warn({}, LOST);
        break;
      case "moved":
        if (status.isComplete !== false) break;
        log.warn({}, CUT_SHORT);
        this.#listener.onIncompleteMove();
        break;
      case "closed":
        // Its login was refused for too long. The node is still connected, so the next tick dials again.
        this.#pastEpochs = this.epoch;
        this.bus = undefined;
        this.#refusal = undefined;
        break;
      default:
    }
    this.#onChange(status);
  }

  #onChange(status: BusStatus): void {
    if (status.kind === "disconnected" || status.kind === "connected") this.#listener.onDisconnected();
    if (status.kind === "connected") this.#listener.onReconnected();
  }
}
