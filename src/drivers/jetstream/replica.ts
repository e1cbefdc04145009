import type { LogEntry, LogNote } from "../../lease/codec/entry.ts";
import { ServerData } from "../../lease/memory/data.ts";
import { acquire, attach, confirm, read, release } from "../../lease/memory/votes.ts";
import type { LeaseReply, LeaseRequest, SessionId } from "../../lease/requests.ts";
import { type LeaseSettings, type LeaseTimes, leaseTimes } from "../../lease/settings.ts";
import type { ReplicaDump } from "./snapshot.ts";

/** The latest activity of a session. */
interface SessionActivity {
  /** The log position of the entry that last renewed the session. */
  keptAt: number;
  /** When this node read that entry, on its own monotonic clock. */
  readMs: number;
  /** The earliest time at which this node may report the session as expired again. */
  nextReportMs: number;
  author: string;
  number: number;
}

/** Sessions in the log have no expiry time, so `leftMs` is based on how long ago this node read their last renewal. */
class ReplicaData extends ServerData {
  readonly #leftMs: (session: SessionId) => number;

  constructor(leftMs: (session: SessionId) => number) {
    super();
    this.#leftMs = leftMs;
  }

  override leftMs(session: SessionId): number {
    return this.#leftMs(session);
  }
}

/** A position in the log, and the stream leader's wall-clock time when it stored the message there. */
export interface LogPosition {
  readonly at: number;
  readonly writtenMs: number;
}

/** The position at which an entry is applied. */
interface EntryPosition extends LogPosition {
  /** True if the entry's author was in the current epoch, so that its request is based on the same history as this state. */
  readonly isCurrent: boolean;
}

/** The reply to a request from another epoch. */
const WRONG_EPOCH_REPLY: LeaseReply = { kind: "failed", message: "the lease log was lost in the meantime" };

/** The reply during a guard period. It never asks for a token floor, which is part of the replicated state. */
export function guardedReply(guard: string, waitMs: number, ageMs: number): LeaseReply {
  return { kind: "guarded", guard, waitMs, needsFloor: false, empty: false, upMs: 0, ageMs };
}

/**
 * Applies the rules of `LeaseStore` to a log. Every node has a replica and feeds it the same entries in the same order, so all
 * have the same state at the same position: a reply depends only on the preceding entries. This node's clock never affects the
 * state directly. It only appears in replies (`serverMs`, and `leftMs`, although another node may expire the session earlier) and
 * triggers new entries (`expire`, `endGuard`). A log needs no guard period after a restart of several replicas.
 *
 * A request takes effect when it is read back, so one that a leader accepted and then lost never happened. Reads are entries too, so
 * no reply is stale. docs/internals/adr/0003-leases-on-jetstream-are-a-log.md has the design.
 */
export class LeaseReplica {
  readonly #settings: LeaseSettings;
  readonly #times: LeaseTimes;
  readonly #nowMs: () => number;
  #data = this.#makeData();
  /** Least recently renewed first. */
  #activity = new Map<SessionId, SessionActivity>();
  #guard: { readonly id: string; readMs: number; nextReportMs: number } | undefined;

  /** @param nowMs this node's monotonic clock, in milliseconds */
  constructor(settings: LeaseSettings, nowMs: () => number) {
    this.#settings = settings;
    this.#times = leaseTimes(settings);
    this.#nowMs = nowMs;
  }

  /** Number of sessions and votes. */
  get size(): number {
    return this.#data.size;
  }

  get hasSessions(): boolean {
    return this.#activity.size > 0;
  }

  get maxToken(): number {
    return Math.max(this.#data.maxToken, this.#data.floor);
  }

  /** True if this configuration matches the log's. Before the first entry, any configuration is accepted. */
  accepts(configuration: string): boolean {
    return (this.#data.configuration ?? configuration) === configuration;
  }

  /**
   * @param position counted from the last `lost` note
   * @returns the reply, or undefined for a note or an out-of-order request
   */
  apply(entry: LogEntry, { at, isCurrent, writtenMs }: EntryPosition): LeaseReply | undefined {
    const data = this.#data;
    const { configuration, request } = entry;
    // A new leader's wall clock may be behind. Only reservations, and so only fairness, depend on this time.
    data.seenMs = Math.max(data.seenMs, writtenMs);
    data.configuration ??= configuration;
    if (data.configuration !== configuration) {
      const [session] = this.#activity.keys();
      return { kind: "misconfigured", theirs: data.configuration, session };
    }
    switch (request.kind) {
      case "expire":
        if (isCurrent && this.#activity.get(request.session)?.keptAt === request.keptAt)
          this.#end(request.session);
        return undefined;
      case "endGuard":
        if (isCurrent && this.#guard?.id === request.guard) this.#guard = undefined;
        return undefined;
      case "lost":
        // A valid `lost` note is handled by `restart` instead.
        return undefined;
    }
    if (this.#guard !== undefined) {
      const { id, readMs } = this.#guard;
      const nowMs = this.#nowMs();
      return guardedReply(id, Math.max(0, readMs + this.#times.guardMs - nowMs), nowMs - readMs);
    }
    if (!isCurrent) return WRONG_EPOCH_REPLY;
    switch (request.kind) {
      case "status":
      case "recover":
        return { kind: "ready", maxToken: data.maxToken };
      case "read":
        return { kind: "read", items: request.names.map((name) => read(data, name)) };
      default:
        return this.#applyInSession(entry, request, at);
    }
  }

  /**
   * Resets all state, so that diverged replicas are identical again. Sessions known here may be unknown elsewhere, or may have
   * lost renewals. So all must be reopened, after a guard period in which every node gives up its leases.
   */
  restart(configuration: string, { epoch, maxToken }: Extract<LogNote, { readonly kind: "lost" }>): void {
    this.#activity = new Map();
    this.#data = this.#makeData();
    Object.assign(this.#data, { configuration, maxToken, floor: maxToken });
    this.#guard = { id: `${epoch}`, readMs: this.#nowMs(), nextReportMs: 0 };
  }

  /**
   * Returns notes for expired sessions and a finished guard period. Each note is repeated at most every `repeatMs`.
   *
   * While there is one log, no jump of a wall clock and no pause can give a name two holders: 1. the holder counts `ttlMs`, less
   * `clockRateBound`, from when it *sent* a renewal; 2. every node counts a full `ttlMs` from when it *read* it, which is later; 3. a
   * renewal before the `expire` note voids the note, and one after it gets `noSession`, on all nodes alike.
   */
  dueNotes(repeatMs: number, maxNotes: number): readonly LogNote[] {
    const nowMs = this.#nowMs();
    const notes: LogNote[] = [];
    const guard = this.#guard;
    if (guard !== undefined && nowMs >= Math.max(guard.readMs + this.#times.guardMs, guard.nextReportMs)) {
      guard.nextReportMs = nowMs + repeatMs;
      notes.push({ kind: "endGuard", guard: guard.id });
    }
    for (const [session, use] of this.#activity) {
      if (use.readMs + this.#settings.ttlMs > nowMs || notes.length >= maxNotes) break;
      if (use.nextReportMs > nowMs) continue;
      use.nextReportMs = nowMs + repeatMs;
      notes.push({ kind: "expire", session, keptAt: use.keptAt });
    }
    return notes;
  }

  dump(): ReplicaDump {
    const uses = [...this.#activity].map(([session, { author, keptAt, number }]) => ({
      ...{ session, author, keptAt, number },
    }));
    return { data: this.#data.dump(), uses, guard: this.#guard?.id };
  }

  load({ data, guard, uses }: ReplicaDump): void {
    this.#data = this.#makeData();
    this.#data.load(data);
    // A node that learns of a session from a snapshot must wait a full TTL from now.
    const readMs = this.#nowMs();
    this.#activity = new Map(
      uses.map(({ session, ...use }) => [session, { ...use, readMs, nextReportMs: 0 }]),
    );
    this.#guard = guard === undefined ? undefined : { id: guard, readMs, nextReportMs: 0 };
  }

  #makeData(): ReplicaData {
    return new ReplicaData((session) => {
      const use = this.#activity.get(session);
      return use === undefined ? 0 : Math.max(0, use.readMs + this.#settings.ttlMs - this.#nowMs());
    });
  }

  #applyInSession(
    { author, number }: LogEntry,
    request: Exclude<LeaseRequest, { kind: "status" | "recover" | "read" }>,
    at: number,
  ): LeaseReply | undefined {
    const data = this.#data;
    const { connection, session: id } = request;
    const use = this.#activity.get(id) ?? { keptAt: at, readMs: 0, nextReportMs: 0, author, number: -1 };
    if (request.kind !== "open") {
      const session = data.session(id);
      if (session === undefined) return { kind: "noSession" };
      if (connection < session.connection) return { kind: "stale" };
      // 1. Two requests are sent to the leader; 2. it steps down before it stores the first; 3. the next leader stores the
      // second. If the old leader is re-elected, the first request must not be applied after the second.
      if (use.author === author && use.number >= number) return undefined;
      session.connection = connection;
    }
    use.author = author;
    use.number = number;
    switch (request.kind) {
      case "open":
        data.setSession(id, { connection, expiresMs: Number.POSITIVE_INFINITY });
        return this.#extendSession(id, use, at);
      case "renew":
        return this.#extendSession(id, use, at);
      case "acquire":
        this.#extendSession(id, use, at);
        return { kind: "acquired", items: request.items.map((item) => acquire(data, id, item)) };
      case "confirm":
        return { kind: "confirmed", items: request.items.map((item) => confirm(data, id, item)) };
      case "attach":
        this.#extendSession(id, use, at);
        return { kind: "confirmed", items: request.items.map((item) => attach(data, id, item)) };
      case "release":
        return { kind: "released", items: request.items.map((item) => release(data, id, item)) };
      case "close":
        this.#end(id);
        return { kind: "closed" };
    }
  }

  #extendSession(session: SessionId, use: SessionActivity, at: number): LeaseReply {
    use.keptAt = at;
    use.readMs = this.#nowMs();
    use.nextReportMs = 0;
    this.#activity.delete(session);
    this.#activity.set(session, use);
    return { kind: "kept", serverMs: use.readMs, maxToken: this.#data.maxToken };
  }

  #end(session: SessionId): void {
    this.#activity.delete(session);
    this.#data.closeSession(session);
  }
}
