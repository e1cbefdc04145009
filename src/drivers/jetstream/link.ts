import type { ServerAddress } from "../../clients/nats/address.ts";
import { TlsError } from "../../clients/nats/tls.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import { fraction, randomId } from "../../kernel/random.ts";
import { afterListening } from "../../kernel/time/active-time.ts";
import { type Cancel, monotonicNow } from "../../kernel/time/clock.ts";
import { encodeEntry, type LogEntry, type LogNote } from "../../lease/codec/entry.ts";
import { LOG_START } from "../../lease/codec/log-mark.ts";
import { handlersOf, type LinkHandlers, ReconnectBackoff } from "../../lease/link.ts";
import type { LeaseLinks, LeaseOpenOptions } from "../../lease/port.ts";
import type { LeaseReply, LeaseRequest, SessionId } from "../../lease/requests.ts";
import { leaseTimes } from "../../lease/settings.ts";
import { type ConnectionSettings, JetstreamConnection } from "./connection.ts";
import { isFull, type JetstreamFailure, NO_ANSWER, NO_RESPONDERS, permissionWarning } from "./errors.ts";
import {
  CATCH_UP_TIMEOUT_MS,
  CHECKS_PER_TTL,
  LOSS_REPORTS_PER_TTL,
  MAX_EXPIRIES_PER_CHECK,
  REDIAL_MS,
} from "./limits.ts";
import { LogCompactor } from "./log-compactor.ts";
import { LogLossTracker } from "./log-loss-tracker.ts";
import { type LogMessage, LogReader } from "./log-reader.ts";
import { LogResetTracker } from "./log-reset-tracker.ts";
import { LogWarnings } from "./log-warnings.ts";
import { NewLogGuard } from "./new-log-guard.ts";
import type { JetstreamLeasesSettings } from "./options.ts";
import { RequestOutcomes } from "./outcomes.ts";
import { RefusalBackoff } from "./refusal-backoff.ts";
import { guardedReply, LeaseReplica } from "./replica.ts";
import { RestartGuard } from "./restart-guard.ts";
import { ServerFinder } from "./server-finder.ts";
import { StaleReplyFilter } from "./stale-reply-filter.ts";
import { lastReadableSequence, otherSettingsRemedy, planOf, type StreamSpec } from "./stream.ts";
import { measureStalls, type StallClock, silenceTimeoutMs } from "./timeouts.ts";

/** Version of the format and semantics of entries and snapshots. Changes when older nodes would compute different replies. */
const LAYOUT = 3;

/** The stream counts as a single lease server, however many NATS servers replicate it. */
const SERVER_INDEX = 0;

/** The id of a guard period that is not part of the log. Nodes compare ids only to set a token floor, which it never needs. */
const LOCAL_GUARD = "local";

/** The state of one connection to NATS. Not a lease session. */
interface ConnectionState {
  readonly author: string;
  address: ServerAddress | undefined;
  connection: JetstreamConnection | undefined;
  /** Cancels the timeout for opening the connection. */
  cancelDeadline: Cancel;
  /** The log's last sequence number at connect time. Requests are accepted once the log has been read up to there. */
  catchUpTo: number;
  isOpen: boolean;
  compactor: LogCompactor | undefined;
  /** Entries up to this number were sent before `onDisconnected` was reported, so they get no reply. */
  abandonedUpTo: number;
  readonly outcomes: RequestOutcomes;
  readonly staleReplies: StaleReplyFilter;
  readonly refusalBackoff: RefusalBackoff;
  /** The last message read before this connection. Reading restarts there, to verify that the message still exists. */
  lastRead: { readonly at: number; readonly writtenMs: number } | undefined;
}

/** This node's link to the lease log. It reconnects when the connection ends, and keeps its replica across connections. */
export class JetstreamLink implements LeaseLinks {
  readonly #node: LeaseOpenOptions & { readonly clock: StallClock };
  readonly #settings: JetstreamLeasesSettings;
  readonly #configuration: string;
  /** A globally unique string. */
  readonly #nonce: string;
  readonly #plan: StreamSpec;
  /** `elsewhere` lasts until the stream exists here, because a site that is down looks like one whose stream was deleted. */
  #streamSite: "here" | "elsewhere" | undefined;
  readonly #warnings: LogWarnings;
  readonly #servers: ServerFinder;
  #hasFlowControl = true;
  readonly #handlers: LinkHandlers;
  #replica: LeaseReplica;
  #reader: LogReader | undefined;
  #session: ConnectionState | undefined;
  readonly #losses: LogLossTracker;
  #isTrusted = true;
  readonly #resets = new LogResetTracker();
  readonly #restarts: RestartGuard;
  readonly #newLog: NewLogGuard;
  #dialing: Promise<void>;
  readonly #redial: ReconnectBackoff;
  #cancelCheck: Cancel = () => undefined;
  #connectionCount = 0;
  #lastEntryNumber = 0;
  #closing: Promise<void> | undefined;

  constructor(settings: JetstreamLeasesSettings, node: LeaseOpenOptions) {
    const { bucket, lease, maxBytes, nats, replicas } = settings;
    const { clockRateBound, ttlMs } = lease;
    this.#settings = settings;
    this.#node = { ...node, clock: measureStalls(node.clock) };
    const { clock, random } = this.#node;
    this.#configuration = JSON.stringify({ layout: LAYOUT, ttlMs, clockRateBound });
    this.#nonce = randomId(random);
    this.#redial = new ReconnectBackoff(this.#node, REDIAL_MS, ttlMs);
    this.#handlers = handlersOf(SERVER_INDEX, node);
    this.#plan = planOf(bucket, replicas, maxBytes);
    this.#warnings = new LogWarnings(this.#plan, clock, (message) =>
      this.#handlers.onWarning(`JetStream ${bucket}: ${message}`),
    );
    this.#servers = new ServerFinder(nats, clock, random);
    this.#losses = new LogLossTracker(random, ttlMs / LOSS_REPORTS_PER_TTL);
    const { guardMs } = leaseTimes(lease);
    this.#restarts = new RestartGuard(guardMs, () => monotonicNow(clock));
    this.#newLog = new NewLogGuard(guardMs, () => monotonicNow(clock));
    this.#replica = this.#makeReplica();
    this.#dialing = this.#dial();
    this.#checkTimeouts();
    this.#handlers.onConnecting();
  }

  send(server: number, id: number, request: LeaseRequest): void {
    const session = this.#session;
    if (server !== SERVER_INDEX || session?.isOpen !== true) return;
    if (request.kind === "open") this.#resets.opened(request.session);
    const waitMs = request.kind === "acquire" || request.kind === "read" ? this.#guardLeftMs : 0;
    if ("session" in request && this.#resets.hasEnded(request.session))
      this.#replyNoSession(session, id, request);
    else if (waitMs > 0)
      this.#node.clock.endOfTurn(this.#replyLater(session, id, guardedReply(LOCAL_GUARD, waitMs, 0)));
    else this.#publish(session, id, request);
  }

  /** How much longer this node must withhold its grants and lookups, because the server may have forgotten leases. */
  get #guardLeftMs(): number {
    return Math.max(this.#restarts.waitMs, this.#newLog.waitMs);
  }

  /** Adds the rest of that time to the reply to a renewal. */
  #withGuard(reply: LeaseReply): LeaseReply {
    const waitMs = reply.kind === "kept" ? this.#guardLeftMs : 0;
    return reply.kind === "kept" && waitMs > 0 ? { ...reply, waitMs } : reply;
  }

  /** Replies `noSession`, asynchronously because the caller is still sending. */
  #replyNoSession(
    session: ConnectionState,
    id: number,
    { connection, session: ended }: Extract<LeaseRequest, { readonly session: SessionId }>,
  ): void {
    // Close the session in the log, so that other nodes need not wait for it to expire.
    if (this.#isTrusted) this.#publish(session, 0, { kind: "close", session: ended, connection });
    this.#node.clock.endOfTurn(this.#replyLater(session, id, { kind: "noSession" }));
  }

  /** @returns a function that delivers the reply, unless `onDisconnected` has been reported in the meantime */
  #replyLater(session: ConnectionState, id: number, reply: LeaseReply): () => void {
    const { abandonedUpTo } = session;
    return () => {
      const isSame = this.#session === session && session.abandonedUpTo === abandonedUpTo;
      if (isSame) this.#handlers.onReply(id, reply);
    };
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#node.clock.stop();
    this.#servers.stop();
    this.#redial.stop();
    this.#cancelCheck();
    const session = this.#session;
    this.#session = undefined;
    session?.cancelDeadline();
    session?.refusalBackoff.stop();
    await session?.connection?.close();
    // A connection attempt in progress closes its connection when it completes.
    await this.#dialing;
  }

  async #dial(): Promise<void> {
    this.#connectionCount += 1;
    const author = `${this.#nonce}-${this.#connectionCount}`;
    const session: ConnectionState = {
      author,
      address: undefined,
      connection: undefined,
      catchUpTo: 0,
      isOpen: false,
      compactor: undefined,
      abandonedUpTo: 0,
      outcomes: new RequestOutcomes(),
      staleReplies: new StaleReplyFilter(silenceTimeoutMs(this.#settings.lease)),
      refusalBackoff: new RefusalBackoff(this.#node.clock, this.#node.random),
      lastRead: undefined,
      cancelDeadline: () => undefined,
    };
    this.#session = session;
    const timeoutMs = CATCH_UP_TIMEOUT_MS + 2 * this.#settings.nats.dialTimeoutMs;
    session.cancelDeadline = afterListening(this.#node.clock, timeoutMs, () =>
      this.#onFailed(session, "reading the lease log took too long"),
    );
    try {
      await this.#connect(session);
    } catch (error) {
      const isTls = error instanceof TlsError;
      this.#onFailed(
        session,
        isTls ? `${session.address?.label}: ${error.message}. ${error.remedy}` : messageOf(error),
      );
    }
  }

  async #connect(session: ConnectionState): Promise<void> {
    const { author } = session;
    const { bucket, nats } = this.#settings;
    const server = await this.#servers.find(this.#connectionCount === 1);
    if (this.#session !== session) return;
    session.address = server.address;
    const settings: ConnectionSettings = {
      ...{ nats, bucket, plan: this.#plan, hasFlowControl: this.#hasFlowControl },
      ...{ silentMs: silenceTimeoutMs(this.#settings.lease), clock: this.#node.clock },
      clientName: this.#node.clientName,
      inbox: `${nats.inboxPrefix}.${bucket}.${author}`,
    };
    const connection = await JetstreamConnection.open(server, settings, {
      onMessage: (message) => this.#read(session, message),
      onRefused: (id, refusal) => this.#onRefused(session, id, refusal),
      onPartRefused: (refusal) => this.#warnings.onPartRefused(refusal),
      onForbidden: (operation, subject) => this.#onForbidden(session, operation, subject),
      onEnd: (reason) => this.#onFailed(session, reason),
    });
    if (this.#session !== session) {
      await connection.close();
      return;
    }
    session.connection = connection;
    session.compactor = new LogCompactor({
      ...{ connection, author, plan: this.#plan, warnings: this.#warnings },
      isTrusted: () => this.#session === session && session.isOpen && this.#isTrusted,
      isHanging: () => session.staleReplies.hasTimedOut(connection.replyTimeMs),
    });
    const list = this.#servers.listBeside(server, settings.clientName);
    const site = this.#streamSite;
    const greeting = await connection.checkStream(list, site === "elsewhere", site === "here");
    if (this.#session !== session) return;
    if (greeting.kind === "refused") {
      if (greeting.isElsewhere) this.#streamSite ??= "elsewhere";
      connection.fail(greeting.message);
      return;
    }
    this.#streamSite = "here";
    const host = await connection.describeHost(greeting.info, author);
    if (this.#session !== session) return;
    if (host?.run === author) this.#warnings.onUnknownHost();
    this.#restarts.connected(host);
    const { first_seq, last_seq } = greeting.info.state;
    const readUpTo = this.#reader?.last.at ?? 0;
    if (last_seq < readUpTo) {
      const isLost = await connection.confirmLoss(readUpTo);
      if (this.#session !== session) return;
      if (!isLost) throw new Error(`${server.address.label} has an outdated copy of the log`);
      this.#onLogLost();
    }
    this.#handlers.onConnecting();
    for (const warning of greeting.warnings) this.#warnings.warn(warning);
    session.catchUpTo = lastReadableSequence(greeting.info.state);
    const from = this.#firstToRead(session, first_seq);
    const { max_bytes, max_msgs } = greeting.info.config;
    if (this.#reader !== undefined)
      this.#reader.maxStreamBytes = max_bytes > 0 ? max_bytes : Number.POSITIVE_INFINITY;
    if (max_msgs > 0) this.#reader?.stopRetaining();
    await connection.read(greeting.info, from);
    if (this.#session === session) this.#openIfCaughtUp(session);
  }

  /** Returns the sequence number to read from: where the previous connection stopped, if the stream still has that position. */
  #firstToRead(session: ConnectionState, first: number): number {
    const reader = this.#reader;
    if (reader?.hasFullState) {
      const { last } = reader;
      if (first > last.at + 1) this.#warnings.onTruncated(reader.maxRetainedBytes);
      else if (last.at > 0) {
        session.lastRead = first <= last.at ? last : undefined;
        return Math.max(first, last.at);
      }
    }
    this.#discardReader();
    this.#resets.recordReset();
    this.#replica = this.#makeReplica();
    this.#reader = new LogReader(this.#replica, Math.max(1, first), this.#settings.lease.ttlMs);
    this.#reader.onEntry = ({ stamp }, writtenMs) => this.#restarts.read(stamp, writtenMs);
    this.#newLog.beginReading(first);
    return Math.max(1, first);
  }

  /** Called when the log is not the one that this node has read: it was deleted, or its servers lost unsynced writes. */
  #onLogLost(): void {
    if (this.#reader !== undefined) this.#losses.markLost(this.#reader);
    this.#warnings.warn(
      "A part of the lease log was lost. No strict names can be registered until ttlMs has passed.",
    );
    this.#discardReader();
  }

  /** Discards the reader, so that a new one reads the log from the beginning. */
  #discardReader(): void {
    if (this.#reader !== undefined) this.#losses.rememberHighest(this.#reader);
    this.#reader = undefined;
  }

  #read(session: ConnectionState, message: LogMessage): void {
    const reader = this.#reader;
    if (this.#session !== session || reader === undefined) return;
    const { lastRead } = session;
    if (lastRead !== undefined) {
      // A consumer on a server that is still catching up starts at the end of that server's copy.
      if (message.at < lastRead.at) return;
      session.lastRead = undefined;
      if (message.at !== lastRead.at) {
        // The message was deleted or is missing from this copy, so the replica's state can no longer be verified.
        this.#discardReader();
        session.connection?.fail("the last message that was read has been deleted");
        return;
      }
      if (message.writtenMs !== lastRead.writtenMs) {
        this.#onLogLost();
        session.connection?.fail("the lease log has been replaced");
        return;
      }
    }
    this.#newLog.read(message);
    const result = reader.take(message);
    if (result.kind === "gap") {
      if (reader.hasFullState) this.#warnings.onTruncated(reader.maxRetainedBytes);
      this.#discardReader();
      session.connection?.fail("entries were deleted before they were read");
      return;
    }
    const own = result.kind === "applied" && result.entry.author === session.author ? result : undefined;
    if (own !== undefined && own.entry.id !== 0 && session.outcomes.record(own.entry.id, "read"))
      reader.isForked = true;
    this.#updateTrust(session, reader, result.kind === "restarted");
    if (own !== undefined) this.#onOwnEntry(session, own.entry, own.reply);
    if (result.kind === "snapshot") void session.compactor?.truncate(result.at);
    this.#openIfCaughtUp(session);
    this.#reportLoss(session);
  }

  #updateTrust(session: ConnectionState, reader: LogReader, hasRestarted = false): void {
    const wasTrusted = this.#isTrusted;
    this.#isTrusted = this.#losses.trusts(reader, this.#replica.maxToken);
    if (hasRestarted || (wasTrusted && !this.#isTrusted)) this.#endSessions(session);
  }

  #onOwnEntry(session: ConnectionState, { id, number }: LogEntry, reply: LeaseReply | undefined): void {
    const reader = this.#reader;
    if (reader?.isSnapshotDue === true && this.#isTrusted) session.compactor?.writeSnapshot(reader);
    session.refusalBackoff.reset();
    this.#warnings.onAccepted();
    const isLate = session.staleReplies.isLate(number, session.connection?.replyTimeMs ?? 0);
    if (reply === undefined || id === 0 || !session.isOpen || number <= session.abandonedUpTo) return;
    // A refused node writes no `lost` note, so its distrust may never end, and must not hide the remedy.
    if (reply.kind === "misconfigured")
      this.#handlers.onReply(id, { ...reply, remedy: otherSettingsRemedy(this.#plan, reply.theirs) });
    else if (!this.#isTrusted) this.#handlers.onReply(id, COPIES_DIFFER);
    else this.#handlers.onReply(id, isLate ? TOO_LATE : this.#withGuard(reply));
  }

  /** Reports a reconnect, so that the caller renews its lease session immediately and learns that it has ended. */
  #endSessions(session: ConnectionState): void {
    this.#resets.recordReset();
    if (!session.isOpen) return;
    session.abandonedUpTo = this.#lastEntryNumber;
    this.#handlers.onDisconnected();
    if (this.#session === session) this.#handlers.onConnected();
  }

  /** Writes a `lost` note if the log is not trusted. A misconfigured node leaves that to nodes with the log's settings. */
  #reportLoss(session: ConnectionState): void {
    const reader = this.#reader;
    if (this.#isTrusted || this.#session !== session || !session.isOpen || reader === undefined) return;
    if (!this.#replica.accepts(this.#configuration)) return;
    const note = this.#losses.lostNote(reader, this.#node.clock.now().monotonicMs);
    if (note === undefined) return;
    if (reader.isForked) {
      this.#warnings.warn(
        "The servers have different copies of the lease log. No strict names can be registered until ttlMs has passed. If NATS has leaf connections, run rollcall doctor to check for a second stream.",
      );
    }
    this.#publish(session, 0, note);
  }

  #openIfCaughtUp(session: ConnectionState): void {
    const reader = this.#reader;
    if (session.isOpen || this.#session !== session || reader === undefined) return;
    if (reader.last.at < session.catchUpTo) return;
    if (!reader.hasFullState) {
      if (!reader.startWithoutHistory()) {
        session.connection?.fail("entries were deleted while they were read");
        return;
      }
      this.#warnings.warn(
        "The beginning of the lease log is missing. It was probably deleted. No strict names can be registered until ttlMs has passed.",
      );
    }
    session.isOpen = true;
    this.#restarts.caughtUp(this.#replica.hasSessions);
    session.cancelDeadline();
    this.#redial.reset();
    this.#warnings.onUsable();
    this.#isTrusted = this.#losses.trusts(reader, this.#replica.maxToken);
    // The `lost` note must precede all other requests from this node.
    this.#reportLoss(session);
    this.#handlers.onConnected();
  }

  #onFailed(session: ConnectionState, reason: string): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    session.cancelDeadline();
    session.refusalBackoff.stop();
    this.#servers.failed(session.address, session.isOpen);
    void session.connection?.close();
    const wasAnswering = session.isOpen && session.connection?.isSilent === false;
    this.#redial.schedule(() => {
      this.#dialing = this.#dial();
      if (wasAnswering) this.#handlers.onConnecting();
    });
    if (session.isOpen) {
      this.#handlers.onDisconnected();
      return;
    }
    this.#warnings.warn(`Cannot use the lease log, and will keep trying: ${reason}`);
    this.#handlers.onConnectFailed(`Cannot use the lease log: ${reason}`);
  }

  #onRefused(session: ConnectionState, id: number, refusal: JetstreamFailure): void {
    const reader = this.#reader;
    if (this.#session !== session || !session.isOpen || reader === undefined) return;
    this.#warnings.onRefused(refusal);
    if (id === 0) return;
    if (refusal.code !== NO_RESPONDERS && session.outcomes.record(id, "refused")) {
      reader.isForked = true;
      this.#updateTrust(session, reader);
      this.#reportLoss(session);
      return;
    }
    if (isFull(refusal)) {
      reader.stopRetaining();
      void session.compactor?.makeRoom(reader, refusal);
    }
    session.refusalBackoff.add(
      this.#replyLater(session, id, { kind: "failed", message: refusal.description }),
    );
  }

  #onForbidden(session: ConnectionState, operation: string, subject: string): void {
    if (this.#session !== session) return;
    this.#warnings.warn(permissionWarning(operation, subject));
    if (!subject.startsWith("$JS.FC.")) return;
    // The server would wait forever for the flow-control reply. Without flow control, a slow node is disconnected and then
    // resumes.
    this.#hasFlowControl = false;
    session.connection?.fail("flow control is not allowed, so the node reads without it");
  }

  #publish(session: ConnectionState, id: number, request: LeaseRequest | LogNote): void {
    this.#lastEntryNumber += 1;
    const configuration = this.#configuration;
    session.staleReplies.onSent(this.#lastEntryNumber, session.connection?.replyTimeMs ?? 0);
    const mark = this.#reader?.mark ?? LOG_START;
    const entry = { author: session.author, number: this.#lastEntryNumber, id, configuration, mark, request };
    session.connection?.publish("entry", encodeEntry({ ...entry, stamp: this.#restarts.stamp }), id);
  }

  /** Periodic check for expired sessions, finished guard periods and an unresponsive stream. */
  #checkTimeouts(): void {
    const { clock, random } = this.#node;
    const { ttlMs } = this.#settings.lease;
    const session = this.#session;
    if (session !== undefined) this.#reportLoss(session);
    // Entries were neither accepted nor rejected. A server with a full disk may not reply at all.
    if (session?.isOpen === true && session.staleReplies.hasTimedOut(session.connection?.replyTimeMs ?? 0)) {
      this.#warnings.onRefused(NO_ANSWER);
      // The stream may have been replaced just after it was checked. The next connection finds out.
      if (session.lastRead !== undefined) session.connection?.fail("the log is shorter than before");
    }
    if (session?.isOpen === true && this.#isTrusted) {
      for (const note of this.#replica.dueNotes(ttlMs / 6, MAX_EXPIRIES_PER_CHECK))
        this.#publish(session, 0, note);
    }
    // Add jitter so that nodes do not all check at once. The first node's note is enough for all.
    const everyMs = (ttlMs / CHECKS_PER_TTL) * (0.5 + fraction(random));
    this.#cancelCheck = clock.after(everyMs, () => this.#checkTimeouts());
  }

  #makeReplica(): LeaseReplica {
    return new LeaseReplica(this.#settings.lease, () => this.#node.clock.now().monotonicMs);
  }
}

/** The reply while this copy of the log is not trusted. */
const COPIES_DIFFER: LeaseReply = {
  kind: "failed",
  message: "the servers have different copies of the lease log",
};

/** The reply for a late entry, which may exist in only one copy of the log. The caller retries the request. */
const TOO_LATE: LeaseReply = { kind: "failed", message: "the lease log did not answer in time" };
