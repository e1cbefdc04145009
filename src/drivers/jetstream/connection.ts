import {
  AckPolicy,
  DeliverPolicy,
  type JetStreamManager,
  type Msg,
  type NatsConnection,
  nanos,
  ReplayPolicy,
  type StreamInfo,
} from "nats";
import { followStatuses, readPermission } from "../../clients/nats/client.ts";
import type { NatsSettings } from "../../clients/nats/options.ts";
import { CONNECTIONS_SUBJECT } from "../../clients/nats/system-messages.ts";
import { type Cancel, type Clock, monotonicNow, waitAtMost } from "../../kernel/time/clock.ts";
import { connectTo, type GreetedServer } from "./connect.ts";
import {
  isFull,
  type JetstreamFailure,
  NO_ANSWER,
  NO_RESPONDERS,
  readAcknowledgement,
  refusalOf,
  remedyFor,
} from "./errors.ts";
import { GapHandler, type GapResult } from "./gap-handler.ts";
import { CLOSE_TIMEOUT_MS, HEARTBEAT_MS, MAX_BUFFERED } from "./limits.ts";
import type { LogMessage } from "./log-reader.ts";
import { checkServerList, type ServerList } from "./server-list.ts";
import { sweepSocket } from "./sockets.ts";
import {
  checkVersion,
  findStream,
  lastReadableSequence,
  planFor,
  type StreamCheck,
  type StreamSpec,
  warnOfVersion,
} from "./stream.ts";
import { describeHost, type StreamHost } from "./stream-host.ts";
import { countStreams } from "./stream-probe.ts";
import { listenedNow, withRepeats, withTimeout } from "./timeouts.ts";

export interface ConnectionSettings {
  readonly nats: NatsSettings;
  readonly bucket: string;
  readonly plan: StreamSpec;
  /** Whether the consumer uses flow control: the server periodically pauses until the client acknowledges what it has read. */
  readonly hasFlowControl: boolean;
  readonly clientName: string;
  /** A unique subject prefix for replies. */
  readonly inbox: string;
  /** The connection is dropped after this much listening time without a reply from the server or a message from the log. */
  readonly silentMs: number;
  readonly clock: Clock;
}

interface ConnectionHandlers {
  onMessage(message: LogMessage): void;
  /** Called when the stream has rejected the message published with this id. */
  onRefused(id: number, refusal: JetstreamFailure): void;
  /** Called when the stream has rejected a part of a snapshot, although it accepts entries. */
  onPartRefused(refusal: JetstreamFailure): void;
  /**
   * Called when the NATS user lacks a permission.
   * @param operation `publish` or `subscription`
   */
  onForbidden(operation: string, subject: string): void;
  onEnd(reason: string): void;
}

const CONTROL_STATUS_CODE = 100;

/** The id under which all parts of snapshots are published. No entry has it. */
const PART_ID = -1;

/**
 * One connection to one NATS server. Any failure of the connection, or of its log consumer, ends it. The client never reconnects,
 * resends or buffers messages.
 */
export class JetstreamConnection {
  readonly #client: NatsConnection;
  readonly #settings: ConnectionSettings;
  readonly #handlers: ConnectionHandlers;
  readonly #ended: Promise<void>;
  readonly #stopFollowing: () => void;
  readonly #gaps = new GapHandler();
  #manager: JetStreamManager | undefined;
  #lastMessageMs: number;
  /** Since when a message has been due, without the stream delivering or rejecting any. */
  #waitingSinceMs: number | undefined;
  #lastDelivered = 0;
  #maxStoredBytes = Number.POSITIVE_INFINITY;
  #acceptsEntries = true;
  #mayFork = false;
  #cancelWatch: Cancel = () => undefined;
  #hasEnded = false;

  private constructor(client: NatsConnection, settings: ConnectionSettings, handlers: ConnectionHandlers) {
    this.#client = client;
    this.#settings = settings;
    this.#handlers = handlers;
    this.#lastMessageMs = listenedNow(settings.clock);
    this.#stopFollowing = followStatuses(client, (event) => {
      const forbidden = event.kind === "refused" ? readPermission(event.words) : undefined;
      // That subject is optional.
      if (forbidden !== undefined && forbidden.subject !== CONNECTIONS_SUBJECT && !this.#hasEnded)
        handlers.onForbidden(forbidden.operation, forbidden.subject);
    });
    this.#ended = client.closed().then((error) => {
      this.#end(error instanceof Error ? error.message : "the server closed the connection");
    });
  }

  static async open(
    server: GreetedServer,
    settings: ConnectionSettings,
    handlers: ConnectionHandlers,
  ): Promise<JetstreamConnection> {
    const { nats, silentMs } = settings;
    const client = await connectTo(
      server,
      nats,
      {
        name: settings.clientName,
        pingInterval: Math.ceil(silentMs / 2),
        maxPingOut: 2,
      },
      settings.clock,
    );
    // Every call of the JetStream API goes through this method.
    const request = client.request.bind(client);
    client.request = (subject, data, options) => {
      const ask = () =>
        withTimeout(settings.clock, silentMs, (timeout) => request(subject, data, { ...options, timeout }));
      // During an election, no server answers for the stream.
      return subject.includes(".STREAM.INFO.") ? withRepeats(settings.clock, ask) : ask();
    };
    return new JetstreamConnection(client, settings, handlers);
  }

  /** True if nothing has come from the log for `silentMs`. */
  get isSilent(): boolean {
    const { clock, silentMs } = this.#settings;
    return this.#lastMessageMs + silentMs <= listenedNow(clock);
  }

  /** The time for `StaleReplyFilter`. Where it guards against a forked log, it is real time: a split can hide in a stall. */
  get replyTimeMs(): number {
    return (this.#mayFork ? monotonicNow : listenedNow)(this.#settings.clock);
  }

  /** The size of the largest message that both the server and the stream accept. */
  get maxMessageBytes(): number {
    return Math.min(this.#client.info?.max_payload ?? Number.POSITIVE_INFINITY, this.#maxStoredBytes);
  }

  /**
   * @param wasElsewhere true if the stream is known to be at another site, which may be down now
   * @param hasUsedLog true if this node has passed the check before. It then asks the other servers only before it creates a stream.
   */
  async checkStream(servers: ServerList, wasElsewhere: boolean, hasUsedLog: boolean): Promise<StreamCheck> {
    const client = this.#client;
    const plan = planFor(this.#settings.plan, client.info);
    const fault = checkVersion(client.info?.version ?? "");
    if (fault !== undefined) return { kind: "refused", message: fault };
    const manager = await client.jetstreamManager({ checkAPI: false });
    this.#manager = manager;
    const greeting = await findStream(manager, plan, {
      serverId: client.info?.server_id,
      probe: async () => wasElsewhere || (await countStreams(client, plan, 1, this.#settings.clock)) > 0,
      checkServers: async (spec, stream) =>
        hasUsedLog && stream !== undefined ? undefined : checkServerList(client, servers, spec, stream),
    });
    if (greeting.kind === "refused") return greeting;
    const warning = warnOfVersion(client.info?.version ?? "", greeting.info.config.num_replicas);
    return warning === undefined ? greeting : { ...greeting, warnings: [...greeting.warnings, warning] };
  }

  /** @returns undefined for a replicated stream */
  async describeHost(stream: StreamInfo, unknownRun: string): Promise<StreamHost | undefined> {
    if (stream.config.num_replicas > 1) return undefined;
    return describeHost(this.#client, stream, unknownRun, this.#settings.clock);
  }

  /**
   * Tells a log that has lost message `at` from a copy that lags. A server that is cut off reports its own copy, and may even
   * claim to lead, but only a majority can acknowledge a write. So this appends an empty message, which all readers skip.
   */
  async confirmLoss(at: number): Promise<boolean> {
    const answer = await this.#client
      .request(`rollcall-lease.${this.#settings.bucket}.part`)
      .catch(() => undefined);
    if (answer === undefined) return false;
    const refusal = readAcknowledgement(answer.string());
    // A full stream accepts nothing until a node has read it and made room.
    return refusal === undefined ? answer.json<{ seq: number }>().seq <= at : isFull(refusal);
  }

  /** Starts consuming the log at sequence number `first`, for as long as the connection lasts. */
  async read({ config, state }: StreamInfo, first: number): Promise<void> {
    const { hasFlowControl, inbox, plan, silentMs } = this.#settings;
    this.#mayFork = warnOfVersion(this.#client.info?.version ?? "", config.num_replicas) !== undefined;
    if (config.max_msg_size > 0) this.#maxStoredBytes = config.max_msg_size;
    this.#client.subscribe(`${inbox}.ack.*`, { callback: (_error, message) => this.#onPublishAck(message) });
    const consumer = {
      deliver_policy: DeliverPolicy.StartSequence,
      opt_start_seq: Math.max(1, first),
      ack_policy: AckPolicy.None,
      replay_policy: ReplayPolicy.Instant,
      flow_control: hasFlowControl,
      idle_heartbeat: nanos(HEARTBEAT_MS),
      // The server accepts only integers.
      inactive_threshold: Math.ceil(nanos(2 * silentMs)),
      mem_storage: true,
      num_replicas: 1,
    };
    // NATS may place a consumer on a server that is down. The first consumer to deliver is used, and the others expire.
    let chosen: number | undefined;
    try {
      await withRepeats(this.#settings.clock, async (attempt) => {
        const subject = `${inbox}.log${attempt || ""}`;
        const subscription = this.#client.subscribe(subject, {
          callback: (_error, message) => {
            chosen ??= attempt;
            if (chosen === attempt) this.#deliver(message);
            else subscription.unsubscribe();
          },
        });
        await this.#manager?.consumers.add(config.name, { ...consumer, deliver_subject: subject });
      });
    } catch (error) {
      const refusal = refusalOf(error);
      throw new Error(`${refusal.description}. ${remedyFor(refusal, plan)}.`);
    }
    this.#lastMessageMs = listenedNow(this.#settings.clock);
    // A consumer on a copy that is stuck sends only heartbeats.
    if (this.#lastDelivered === 0 && first <= lastReadableSequence(state))
      this.#waitingSinceMs = this.#lastMessageMs;
    this.#watchSilence();
  }

  /**
   * Publishes immediately.
   * @param id passed to `onRefused` if the stream rejects the entry. Omit it for a part.
   */
  publish(kind: LogMessage["kind"], data: Uint8Array, id = PART_ID): void {
    const { bucket, inbox } = this.#settings;
    if (this.#hasEnded || this.#client.isClosed()) return;
    try {
      this.#client.publish(`rollcall-lease.${bucket}.${kind}`, data, { reply: `${inbox}.ack.${id}` });
      this.#waitingSinceMs ??= listenedNow(this.#settings.clock);
    } catch (error) {
      // For example, the message is too large. Report it asynchronously, because the caller is still sending.
      this.#settings.clock.endOfTurn(() => {
        if (!this.#hasEnded) this.#onRefused(id, refusalOf(error));
      });
    }
  }

  /**
   * Deletes all messages before sequence number `at`. Rejects if the server fails to do so.
   * @returns the number of deleted messages
   */
  async purgeBefore(at: number): Promise<number> {
    const answer = await this.#manager?.streams.purge(this.#settings.plan.stream, { seq: at });
    return answer?.purged ?? 0;
  }

  /** Ends the connection immediately with this reason. */
  fail(reason: string): void {
    void this.#client.close();
    this.#end(reason);
  }

  /** Flushes pending messages, then disconnects. Resolves when the socket is closed. Idempotent. */
  async close(): Promise<void> {
    if (!this.#client.isClosed()) {
      const { clock } = this.#settings;
      await waitAtMost(clock, CLOSE_TIMEOUT_MS, this.#client.flush());
      void this.#client.close();
      await waitAtMost(clock, CLOSE_TIMEOUT_MS, this.#ended);
    }
    this.#end("the connection was closed");
  }

  #end(reason: string): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#cancelWatch();
    this.#stopFollowing();
    sweepSocket(this.#client);
    this.#handlers.onEnd(reason);
  }

  #watchSilence(): void {
    const { clock, silentMs } = this.#settings;
    if (this.#hasEnded) return;
    const leftMs = this.#lastMessageMs + silentMs - listenedNow(clock);
    if (leftMs <= 0) {
      this.fail("the stream stopped answering");
      return;
    }
    this.#cancelWatch = clock.after(leftMs, () => this.#watchSilence());
  }

  #deliver(message: Msg): void {
    if (this.#hasEnded) return;
    this.#lastMessageMs = listenedNow(this.#settings.clock);
    if (message.headers?.code === CONTROL_STATUS_CODE && message.data.length === 0) {
      this.#onStatusMessage(message);
      return;
    }
    const delivery = readDelivery(message.reply ?? "");
    if (delivery === undefined) return;
    if (delivery.delivered !== this.#lastDelivered + 1) {
      this.fail("a part of the log was lost in transit");
      return;
    }
    this.#lastDelivered = delivery.delivered;
    this.#waitingSinceMs = undefined;
    const kind = message.subject.endsWith(".part") ? "part" : "entry";
    const { at, writtenMs } = delivery;
    this.#deliverReady(this.#gaps.take({ kind, data: message.data, at, writtenMs }));
    if (this.#gaps.size > MAX_BUFFERED) this.fail("the stream does not say which messages are missing");
  }

  #deliverReady({ next, ready }: GapResult): void {
    for (const message of ready) if (!this.#hasEnded) this.#handlers.onMessage(message);
    if (this.#hasEnded) return;
    if (next === "ask") void this.#queryStreamState();
    else if (next === "lacking") this.fail("this copy of the log is incomplete");
  }

  async #queryStreamState(): Promise<void> {
    try {
      const info = await this.#manager?.streams.info(this.#settings.plan.stream, { deleted_details: true });
      if (info === undefined || this.#hasEnded) return;
      const { deleted, first_seq: first } = info.state;
      this.#deliverReady(this.#gaps.onStreamState({ first, deleted: new Set(deleted) }));
    } catch (error) {
      this.fail(`messages are missing, and the stream does not say why: ${refusalOf(error).description}`);
    }
  }

  #onStatusMessage(message: Msg): void {
    // Flow control: the server waits for a reply before it sends more. If its request was lost, a heartbeat carries the subject.
    const replyTo = message.reply || message.headers?.get("Nats-Consumer-Stalled");
    if (replyTo) this.#client.publish(replyTo);
    const last = message.headers?.get("Nats-Last-Consumer");
    if (last && Number(last) !== this.#lastDelivered) {
      this.fail("the end of the log was lost in transit");
    } else if (
      this.#lastMessageMs - (this.#waitingSinceMs ?? this.#lastMessageMs) >
      this.#settings.silentMs
    ) {
      // A server that is cut off from the others still sends heartbeats.
      this.#handlers.onRefused(0, NO_ANSWER);
      this.fail("the log does not advance on this server");
    }
  }

  #onPublishAck(message: Msg): void {
    if (this.#hasEnded) return;
    const id = Number(message.subject.slice(message.subject.lastIndexOf(".") + 1));
    const refusal =
      message.headers?.code === NO_RESPONDERS
        ? { description: "the stream has no leader", code: NO_RESPONDERS }
        : readAcknowledgement(Buffer.from(message.data).toString());
    if (refusal !== undefined && refusal.code !== NO_RESPONDERS) this.#waitingSinceMs = undefined;
    if (id !== PART_ID) this.#acceptsEntries = refusal === undefined;
    if (refusal !== undefined) this.#onRefused(id, refusal);
  }

  #onRefused(id: number, refusal: JetstreamFailure): void {
    if (id !== PART_ID) this.#handlers.onRefused(id, refusal);
    // A stream that rejects everything usually recovers, and has its own warning if it does not.
    else if (this.#acceptsEntries && refusal.code !== NO_RESPONDERS) this.#handlers.onPartRefused(refusal);
  }
}

/** Parses the delivery metadata that JetStream encodes in the reply subject. With a domain, the subject has two more fields. */
function readDelivery(
  reply: string,
): { readonly delivered: number; readonly at: number; readonly writtenMs: number } | undefined {
  const fields = reply.split(".");
  const skip = fields.length === 9 ? 5 : 7;
  if (fields[0] !== "$JS" || fields.length < 9) return undefined;
  const at = Number(fields[skip]);
  const delivered = Number(fields[skip + 1]);
  const writtenMs = Number(fields[skip + 2]) / 1_000_000;
  return Number.isSafeInteger(at) && Number.isSafeInteger(delivered)
    ? { at, delivered, writtenMs }
    : undefined;
}
