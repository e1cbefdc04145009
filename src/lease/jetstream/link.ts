import type { ServerAddress } from "../../clients/nats/address.ts";
import { TlsError } from "../../clients/nats/tls.ts";
import type { Cancel } from "../../kernel/clock.ts";
import { messageOf } from "../../kernel/errors.ts";
import { fraction } from "../../kernel/random.ts";
import { type LinkHandlers, type LinkNeeds, Redial } from "../link.ts";
import type { LeaseReply, LeaseRequest, SessionId } from "../requests.ts";
import { Complaints } from "./complaints.ts";
import { type ConnectionSettings, JetstreamConnection } from "./connection.ts";
import { encodeEntry, type LogEntry, type LogNote } from "./entry.ts";
import { CATCH_UP_MS, EXPIRED_AT_ONCE, LOSSES_PER_TTL, REDIAL_MS } from "./limits.ts";
import { LOG_START } from "./log-mark.ts";
import { type LogMessage, LogReader } from "./log-reader.ts";
import { LogUpkeep } from "./log-upkeep.ts";
import { Losses } from "./losses.ts";
import type { JetstreamLeasesSettings } from "./options.ts";
import { Outcomes } from "./outcomes.ts";
import { Patience } from "./patience.ts";
import { Readings } from "./readings.ts";
import { Refusals } from "./refusals.ts";
import { forbidden, isFull, NO_ANSWER, NOBODY, type Refusal } from "./remedies.ts";
import { LeaseReplica } from "./replica.ts";
import { ServerFinder } from "./server-finder.ts";
import { lastStanding, planOf, type StreamPlan } from "./stream.ts";

interface LinkSettings {
  readonly jetstream: JetstreamLeasesSettings;
  readonly configuration: string;
  /** A globally unique string. */
  readonly nonce: string;
  readonly silentMs: number;
}

/** The state of one connection to NATS. Not a lease session. */
interface Session {
  readonly author: string;
  address: ServerAddress | undefined;
  connection: JetstreamConnection | undefined;
  /** Cancels the timeout for opening the connection. */
  cancelDeadline: Cancel;
  /** The log's last sequence number at connect time. Requests are accepted once the log has been read up to there. */
  goal: number;
  isOpen: boolean;
  upkeep: LogUpkeep | undefined;
  /** Entries up to this number were sent before `onDisconnected` was reported, so they get no reply. */
  forgotten: number;
  readonly outcomes: Outcomes;
  readonly patience: Patience;
  readonly refusals: Refusals;
  /** The last message read before this connection. Reading restarts there, to verify that the message still exists. */
  known: { readonly at: number; readonly writtenMs: number } | undefined;
}

/** This node's link to the lease log. It reconnects when the connection ends, and keeps its replica across connections. */
export class JetstreamLink {
  readonly #needs: LinkNeeds;
  readonly #settings: LinkSettings;
  readonly #plan: StreamPlan;
  readonly #complaints: Complaints;
  readonly #servers: ServerFinder;
  #hasFlowControl = true;
  readonly #handlers: LinkHandlers;
  #replica: LeaseReplica;
  #reader: LogReader | undefined;
  #session: Session | undefined;
  readonly #losses: Losses;
  #isTrusted = true;
  readonly #readings = new Readings();
  #dialing: Promise<void>;
  readonly #redial: Redial;
  #cancelLook: Cancel = () => undefined;
  #sessions = 0;
  #entries = 0;
  #isClosed = false;

  constructor(settings: LinkSettings, needs: LinkNeeds, handlers: LinkHandlers) {
    this.#settings = settings;
    this.#needs = needs;
    this.#redial = new Redial(needs, REDIAL_MS);
    this.#handlers = handlers;
    const { bucket, maxBytes, nats, replicas } = settings.jetstream;
    const { clock, random } = needs;
    this.#plan = planOf(bucket, replicas, maxBytes);
    this.#complaints = new Complaints(this.#plan, clock, (message) =>
      handlers.onWarning(`JetStream ${bucket}: ${message}`),
    );
    this.#servers = new ServerFinder(nats, clock, random);
    this.#losses = new Losses(random, settings.jetstream.lease.ttlMs / LOSSES_PER_TTL);
    this.#replica = this.#makeReplica();
    this.#dialing = this.#dial();
    this.#look();
  }

  send(id: number, request: LeaseRequest): void {
    const session = this.#session;
    if (session?.isOpen !== true) return;
    if (request.kind === "open") this.#readings.opened(request.session);
    if ("session" in request && this.#readings.hasEnded(request.session)) this.#refuse(session, id, request);
    else this.#publish(session, id, request);
  }

  /** Replies `noSession`, asynchronously because the caller is still sending. */
  #refuse(
    session: Session,
    id: number,
    { connection, session: ended }: Extract<LeaseRequest, { readonly session: SessionId }>,
  ): void {
    // Close the session in the log, so that other nodes need not wait for it to expire.
    if (this.#isTrusted) this.#publish(session, 0, { kind: "close", session: ended, connection });
    this.#needs.clock.endOfTurn(this.#replyLater(session, id, { kind: "noSession" }));
  }

  /** @returns a function that delivers the reply, unless `onDisconnected` has been reported in the meantime */
  #replyLater(session: Session, id: number, reply: LeaseReply): () => void {
    const { forgotten } = session;
    return () => {
      const isSame = this.#session === session && session.forgotten === forgotten;
      if (isSame) this.#handlers.onReply(id, reply);
    };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#servers.stop();
    this.#redial.stop();
    this.#cancelLook();
    const session = this.#session;
    this.#session = undefined;
    session?.cancelDeadline();
    session?.refusals.stop();
    await session?.connection?.close();
    // A connection attempt in progress closes its connection when it completes.
    await this.#dialing;
  }

  async #dial(): Promise<void> {
    this.#sessions += 1;
    const author = `${this.#settings.nonce}-${this.#sessions}`;
    const session: Session = {
      author,
      address: undefined,
      connection: undefined,
      goal: 0,
      isOpen: false,
      upkeep: undefined,
      forgotten: 0,
      outcomes: new Outcomes(),
      patience: new Patience(this.#settings.silentMs),
      refusals: new Refusals(this.#needs.clock, this.#needs.random),
      known: undefined,
      cancelDeadline: () => undefined,
    };
    this.#session = session;
    const { dialTimeoutMs } = this.#settings.jetstream.nats;
    session.cancelDeadline = this.#needs.clock.after(CATCH_UP_MS + 2 * dialTimeoutMs, () => {
      this.#failed(session, "reading the log of leases took too long");
    });
    try {
      await this.#begin(session);
    } catch (error) {
      const isTls = error instanceof TlsError;
      this.#failed(
        session,
        isTls ? `${session.address?.text}: ${error.message}. ${error.remedy}` : messageOf(error),
      );
    }
  }

  async #begin(session: Session): Promise<void> {
    const { author } = session;
    const { bucket, nats } = this.#settings.jetstream;
    const server = await this.#servers.find();
    if (this.#session !== session) return;
    session.address = server.address;
    const settings: ConnectionSettings = {
      ...{ nats, bucket, plan: this.#plan, hasFlowControl: this.#hasFlowControl },
      ...{ silentMs: this.#settings.silentMs, clock: this.#needs.clock },
      clientName: this.#needs.clientName,
      inbox: `${nats.inboxPrefix}.${bucket}.${author}`,
    };
    const connection = await JetstreamConnection.open(server, settings, {
      onMessage: (message) => this.#read(session, message),
      onRefused: (id, refusal) => this.#refused(session, id, refusal),
      onForbidden: (operation, subject) => this.#forbidden(session, operation, subject),
      onEnd: (reason) => this.#failed(session, reason),
    });
    if (this.#session !== session) {
      await connection.close();
      return;
    }
    session.connection = connection;
    session.upkeep = new LogUpkeep({
      ...{ connection, author, plan: this.#plan, complaints: this.#complaints },
      isTrusted: () => this.#session === session && session.isOpen && this.#isTrusted,
      isHanging: () => session.patience.isOver(this.#needs.clock.now().monotonicMs),
    });
    const greeting = await connection.greet();
    if (this.#session !== session) return;
    if (greeting.kind === "refused") {
      connection.fail(greeting.message);
      return;
    }
    for (const warning of greeting.warnings) this.#complaints.warn(warning);
    const { first_seq, last_seq } = greeting.info.state;
    session.goal = lastStanding(greeting.info.state);
    const from = this.#firstToRead(session, first_seq, last_seq);
    const { max_bytes } = greeting.info.config;
    if (this.#reader !== undefined) this.#reader.room = max_bytes > 0 ? max_bytes : Number.POSITIVE_INFINITY;
    await connection.read(greeting.info, from);
    if (this.#session === session) this.#openIfRead(session);
  }

  /** Returns the sequence number to read from: where the previous connection stopped, if the stream still has that position. */
  #firstToRead(session: Session, first: number, end: number): number {
    const last = this.#reader?.last;
    const isShorter = last !== undefined && last.at > end;
    if (isShorter) this.#forget();
    const reader = this.#reader;
    if (reader !== undefined && last !== undefined && reader.isKnown && first <= last.at + 1 && last.at > 0) {
      session.known = first <= last.at ? last : undefined;
      return Math.max(first, last.at);
    }
    if (reader !== undefined) this.#losses.learn(reader);
    this.#readings.beginAnew();
    this.#replica = this.#makeReplica();
    this.#reader = new LogReader(this.#replica, Math.max(1, first));
    return Math.max(1, first);
  }

  /** Called when the log is not the one that this node has read: it was deleted, or its servers lost unsynced writes. */
  #forget(): void {
    if (this.#reader !== undefined) this.#losses.give(this.#reader);
    this.#complaints.warn(
      "A part of the log of leases was lost. No strict names can be registered until ttlMs has passed.",
    );
    this.#giveUpReader();
  }

  /** Discards the reader, so that a new one reads the log from the beginning. */
  #giveUpReader(): void {
    if (this.#reader !== undefined) this.#losses.learn(this.#reader);
    this.#reader = undefined;
  }

  #read(session: Session, message: LogMessage): void {
    const reader = this.#reader;
    if (this.#session !== session || reader === undefined) return;
    const { known } = session;
    if (known !== undefined) {
      session.known = undefined;
      if (message.at !== known.at) {
        // The message was deleted or is missing from this copy, so the replica's state can no longer be verified.
        this.#giveUpReader();
        session.connection?.fail("the last message that was read has been deleted");
        return;
      }
      if (message.writtenMs !== known.writtenMs) {
        this.#forget();
        session.connection?.fail("the log of leases has been replaced");
        return;
      }
    }
    const result = reader.take(message);
    if (result.kind === "gap") {
      this.#giveUpReader();
      session.connection?.fail("entries were deleted before they were read");
      return;
    }
    const own = result.kind === "applied" && result.entry.author === session.author ? result : undefined;
    if (own !== undefined && own.entry.id !== 0 && session.outcomes.note(own.entry.id, "read"))
      reader.doubt();
    this.#judge(session, reader, result.kind === "restarted");
    if (own !== undefined) this.#readOwn(session, own.entry, own.reply);
    if (result.kind === "snapshot") void session.upkeep?.shorten(result.at);
    this.#openIfRead(session);
    this.#tellOfLoss(session);
  }

  #judge(session: Session, reader: LogReader, hasRestarted = false): void {
    const wasTrusted = this.#isTrusted;
    this.#isTrusted = this.#losses.trusts(reader, this.#replica.maxToken);
    if (hasRestarted || (wasTrusted && !this.#isTrusted)) this.#endSessions(session);
  }

  #readOwn(session: Session, { id, number }: LogEntry, reply: LeaseReply | undefined): void {
    const reader = this.#reader;
    if (reader?.isSnapshotDue === true && this.#isTrusted) session.upkeep?.writeSnapshot(reader);
    session.refusals.taken();
    this.#complaints.taken();
    const isLate = session.patience.isLate(number, this.#needs.clock.now().monotonicMs);
    if (reply === undefined || id === 0 || !session.isOpen || number <= session.forgotten) return;
    if (!this.#isTrusted) this.#handlers.onReply(id, COPIES_DIFFER);
    else this.#handlers.onReply(id, isLate ? TOO_LATE : reply);
  }

  /** Reports a reconnect, so that the caller renews its lease session immediately and learns that it has ended. */
  #endSessions(session: Session): void {
    this.#readings.beginAnew();
    if (!session.isOpen) return;
    session.forgotten = this.#entries;
    this.#handlers.onDisconnected();
    if (this.#session === session) this.#handlers.onConnected();
  }

  /** Writes a `lost` note if the log is not trusted. A misconfigured node leaves that to nodes with the log's settings. */
  #tellOfLoss(session: Session): void {
    const reader = this.#reader;
    if (this.#isTrusted || this.#session !== session || !session.isOpen || reader === undefined) return;
    if (!this.#replica.accepts(this.#settings.configuration)) return;
    const note = this.#losses.note(reader, this.#needs.clock.now().monotonicMs);
    if (note === undefined) return;
    if (reader.isForked) {
      this.#complaints.warn(
        "The servers have different copies of the log of leases. No strict names can be registered until ttlMs has passed.",
      );
    }
    this.#publish(session, 0, note);
  }

  #openIfRead(session: Session): void {
    const reader = this.#reader;
    if (session.isOpen || this.#session !== session || reader === undefined) return;
    if (reader.last.at < session.goal) return;
    if (!reader.isKnown) {
      if (!reader.beginWithoutBeginning()) {
        session.connection?.fail("entries were deleted while they were read");
        return;
      }
      this.#complaints.warn(
        "The beginning of the log of leases is missing. Somebody must have deleted it. No strict names can be registered until ttlMs has passed.",
      );
    }
    session.isOpen = true;
    session.cancelDeadline();
    this.#redial.succeeded();
    this.#complaints.usable();
    this.#isTrusted = this.#losses.trusts(reader, this.#replica.maxToken);
    // The `lost` note must precede all other requests from this node.
    this.#tellOfLoss(session);
    this.#handlers.onConnected();
  }

  #failed(session: Session, reason: string): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    session.cancelDeadline();
    session.refusals.stop();
    this.#servers.failed(session.address, session.connection !== undefined);
    void session.connection?.close();
    if (this.#isClosed) return;
    this.#redial.later(() => {
      this.#dialing = this.#dial();
    });
    if (session.isOpen) this.#handlers.onDisconnected();
    else this.#complaints.warn(`Cannot use the log of leases, and will keep trying: ${reason}`);
  }

  #refused(session: Session, id: number, refusal: Refusal): void {
    const reader = this.#reader;
    if (this.#session !== session || !session.isOpen || reader === undefined) return;
    this.#complaints.refused(refusal);
    if (id === 0) return;
    if (refusal.code !== NOBODY && session.outcomes.note(id, "refused")) {
      reader.doubt();
      this.#judge(session, reader);
      this.#tellOfLoss(session);
      return;
    }
    if (isFull(refusal)) void session.upkeep?.makeRoom(reader, refusal);
    session.refusals.add(this.#replyLater(session, id, { kind: "failed", message: refusal.words }));
  }

  #forbidden(session: Session, operation: string, subject: string): void {
    if (this.#session !== session) return;
    this.#complaints.warn(forbidden(operation, subject));
    if (!subject.startsWith("$JS.FC.")) return;
    // The server would wait forever for the flow-control reply. Without flow control, a slow node is disconnected and then
    // resumes.
    this.#hasFlowControl = false;
    session.connection?.fail("flow control is not allowed, so the node reads without it");
  }

  #publish(session: Session, id: number, request: LeaseRequest | LogNote): void {
    this.#entries += 1;
    const { configuration } = this.#settings;
    session.patience.asked(this.#entries, this.#needs.clock.now().monotonicMs);
    const mark = this.#reader?.mark ?? LOG_START;
    const entry = { author: session.author, number: this.#entries, id, configuration, mark, request };
    session.connection?.publish("entry", encodeEntry(entry), id);
  }

  /** Periodic check for expired sessions, finished guard periods and an unresponsive stream. */
  #look(): void {
    const { clock, random } = this.#needs;
    const { ttlMs } = this.#settings.jetstream.lease;
    const session = this.#session;
    if (session !== undefined) this.#tellOfLoss(session);
    // Entries were neither accepted nor rejected. A server with a full disk may not reply at all.
    if (session?.isOpen === true && session.patience.isOver(clock.now().monotonicMs)) {
      this.#complaints.refused(NO_ANSWER);
    }
    if (session?.isOpen === true && this.#isTrusted) {
      for (const note of this.#replica.overdue(ttlMs / 6, EXPIRED_AT_ONCE)) this.#publish(session, 0, note);
    }
    // Add jitter so that nodes do not all check at once. The first node's note is enough for all.
    const everyMs = (ttlMs / LOOKS_PER_TTL) * (0.5 + fraction(random));
    this.#cancelLook = clock.after(everyMs, () => this.#look());
  }

  #makeReplica(): LeaseReplica {
    const { clock } = this.#needs;
    return new LeaseReplica(this.#settings.jetstream.lease, () => clock.now().monotonicMs);
  }
}

/** The reply while this copy of the log is not trusted. */
const COPIES_DIFFER: LeaseReply = {
  kind: "failed",
  message: "the servers have different copies of the log of leases",
};

/** The reply for a late entry, which may exist in only one copy of the log. The caller retries the request. */
const TOO_LATE: LeaseReply = { kind: "failed", message: "the log of leases did not answer in time" };

/** Number of expiry checks per `ttlMs`. Sessions expire about one check interval late. */
const LOOKS_PER_TTL = 50;
