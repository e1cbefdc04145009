import { BoundedQueue } from "../../kernel/bounded-queue.ts";
import { type Gauges, sumOf } from "../../kernel/gauges.ts";
import { getOrCreate } from "../../kernel/get-or-create.ts";
import { type Room, sizeOf, type Target } from "./router.ts";

/** The key of the events to a whole namespace. */
const EVERYBODY = Symbol("everybody");

/** One event that this server has delivered, or would have delivered to a disconnected client. */
export interface Entry {
  /** Its place in this journal. */
  readonly position: number;
  /** What clients get as the last argument, and present when they reconnect. */
  readonly offset: string;
  readonly sender: string;
  /** The sender's id of the emit. */
  readonly seq: number;
  readonly atMs: number;
  /** The encoded emit. Undefined once it has been evicted. */
  line: string | undefined;
  /** The sessions that `except` left out, resolved at the time of the emit. */
  excluded?: ReadonlySet<string> | undefined;
  /** The previous entry of each of its rooms. */
  previous?: (readonly [RoomLog, Entry | undefined])[] | undefined;
}

interface RoomLog {
  readonly members: Set<Session>;
  last: Entry | undefined;
}

/** A gapless list of a session's events. `base` is the offset of the event before them, if there is one. */
export interface History {
  readonly base: string | undefined;
  readonly entries: readonly Entry[];
}

/** A socket that can be recovered. It stays in its rooms while its client is away, so that their events keep arriving. */
export interface Session {
  readonly namespace: string;
  readonly sid: string;
  readonly pid: string;
  /** The journal's position when the session came to this server. */
  readonly start: number;
  readonly startedAtMs: number;
  /** The position at which it joined each room. */
  readonly rooms: Map<Room | typeof EVERYBODY, number>;
  /** Events up to this position cannot be replayed, because it has left their room. */
  floor: number;
  /** Its events on earlier servers. They include each sender's emits up to the id in `cut`. */
  inherited: History;
  cut?: Readonly<Record<string, number>>;
  state: "connected" | "parked" | "moving" | "resuming";
  data?: unknown;
  expiresAtMs: number;
  /** Resolves when it has stopped moving or resuming. Never rejects. */
  settled?: Promise<unknown> | undefined;
  /** While its socket is in the middlewares: the client's offset, and the function that resolves `settled`. */
  resuming?: { readonly offset: string; end(): void } | undefined;
}

/** The recent events of this server's sessions, indexed by room. It uses no clock or I/O. */
export class Journal {
  position = 0;
  bytes = 0;
  readonly #tag: string;
  readonly #entries = new BoundedQueue<Entry>({ name: "recoveryBytes", items: Number.MAX_SAFE_INTEGER });
  readonly #namespaces = new Map<string, Map<Room | typeof EVERYBODY, RoomLog>>();
  #lossAt = 0;

  /** @param tag distinguishes its offsets from those of other servers */
  constructor(tag: string) {
    this.#tag = `${tag}.`;
  }

  /** `room` undefined means the whole namespace. */
  members(namespace: string, room?: Room): ReadonlySet<Session> | undefined {
    return this.#namespaces.get(namespace)?.get(room ?? EVERYBODY)?.members;
  }

  roomsOf(session: Session): Room[] {
    return [...session.rooms.keys()].filter((room) => room !== EVERYBODY);
  }

  join(session: Session, room: Room | typeof EVERYBODY = EVERYBODY): void {
    if (session.rooms.has(room)) return;
    session.rooms.set(room, this.position);
    const rooms = getOrCreate(this.#namespaces, session.namespace, () => new Map());
    getOrCreate(rooms, room, () => ({ members: new Set<Session>(), last: undefined })).members.add(session);
  }

  leave(session: Session, room: Room | typeof EVERYBODY = EVERYBODY): void {
    const rooms = this.#namespaces.get(session.namespace);
    const log = rooms?.get(room);
    if (!log?.members.delete(session)) return;
    const [last] = this.#walk(session, log, session.rooms.get(room) ?? 0);
    session.floor = Math.max(session.floor, last?.position ?? 0);
    session.rooms.delete(room);
    if (log.members.size === 0) rooms?.delete(room);
    if (rooms?.size === 0) this.#namespaces.delete(session.namespace);
  }

  /** Returns the offset of the event, or undefined if no session is in its rooms. */
  record(
    [namespace, rooms, except]: Target,
    sender: string,
    seq: number,
    line: string,
    atMs: number,
  ): string | undefined {
    const known = this.#namespaces.get(namespace);
    const logs = (rooms.length === 0 ? ([EVERYBODY] as const) : rooms).flatMap(
      (room) => known?.get(room) ?? [],
    );
    if (logs.length === 0) return undefined;
    const entry = this.append(undefined, sender, seq, line, atMs);
    const excluded = except.flatMap((room) => Array.from(known?.get(room)?.members ?? [], ({ sid }) => sid));
    if (excluded.length > 0) entry.excluded = new Set(excluded);
    this.bytes += 32 * (entry.excluded?.size ?? 0);
    entry.previous = logs.map((log) => [log, log.last]);
    for (const log of logs) log.last = entry;
    return entry.offset;
  }

  /** Keeps an event without adding it to any room. @param offset the one that an earlier server gave it */
  append(offset: string | undefined, sender: string, seq: number, line: string, atMs: number): Entry {
    const position = ++this.position;
    const entry: Entry = {
      position,
      offset: offset ?? this.#offsetAt(position),
      sender,
      seq,
      atMs,
      line,
      excluded: undefined,
      previous: undefined,
    };
    this.#entries.push(entry);
    this.bytes += sizeOf(line);
    return entry;
  }

  /** Events may be missing here, so no client that was at an earlier offset can recover. */
  markLoss(): void {
    this.#lossAt = ++this.position;
  }

  evict(beforeMs: number, maxBytes: number): void {
    for (
      let entry = this.#entries.peek();
      entry && (entry.atMs < beforeMs || this.bytes > maxBytes);
      entry = this.#entries.peek()
    ) {
      this.bytes -= sizeOf(entry.line ?? "") + 32 * (entry.excluded?.size ?? 0);
      // The entry stays in its rooms' chains as a marker of what can no longer be replayed.
      entry.line = entry.previous = entry.excluded = undefined;
      this.#entries.shift();
    }
  }

  /** The session's events after the offset. Undefined if any of them is no longer known. */
  missed(session: Session, offset: string): readonly Entry[] | undefined {
    const position = offset.startsWith(this.#tag) ? Number.parseInt(offset.slice(this.#tag.length), 36) : 0;
    const { base, entries } = this.history(session, position <= this.position ? position : 0, Infinity);
    const index = entries.findIndex((entry) => entry.offset === offset);
    return offset === base || index >= 0 ? entries.slice(index + 1) : undefined;
  }

  /**
   * Like `missed`, but each event is returned only once. The client buffers replayed events until the CONNECT packet behind them.
   * If the connection breaks in between, it keeps that buffer and presents the old offset again, so a second replay would double them.
   */
  replay(session: Session, offset: string): readonly Entry[] | undefined {
    const missed = this.missed(session, offset);
    const last = missed?.at(-1);
    if (last === undefined) return missed;
    if (last !== session.inherited.entries.at(-1)) session.floor = last.position;
    session.inherited = { base: last.offset, entries: [] };
    return missed;
  }

  /** The session's latest events after a position, as far back as they are complete, with at most `limit` from each room. */
  history(session: Session, after: number, limit: number): History {
    let floor = Math.max(after, session.floor, this.#lossAt);
    const found = new Set<Entry>();
    for (const [room, joinedAt] of session.rooms) {
      let taken = 0;
      for (const entry of this.#walk(
        session,
        this.#namespaces.get(session.namespace)?.get(room),
        Math.max(floor, joinedAt),
      )) {
        if (entry.line === undefined || ++taken > limit) {
          floor = entry.position;
          break;
        }
        found.add(entry);
      }
    }
    const entries = [...found]
      .filter(({ position }) => position > floor)
      .sort((a, b) => a.position - b.position);
    if (floor > session.start) return { base: this.#offsetAt(floor), entries };
    const { base, entries: inherited } = session.inherited;
    const evicted = inherited.findLastIndex(({ line }) => line === undefined);
    return {
      base: inherited[evicted]?.offset ?? base,
      entries: [...inherited.slice(evicted + 1), ...entries],
    };
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ recoveryBytes: this.bytes });
    for (const { excluded, line } of this.#entries)
      gauges.holds({ recoveryBytes: sizeOf(line ?? "") + 32 * (excluded?.size ?? 0) });
    for (const rooms of this.#namespaces.values())
      gauges.counts({ roomMembers: sumOf(rooms.values(), ({ members }) => Math.max(1, members.size)) });
  }

  /** Yields the session's events in one room after a position, newest first. */
  *#walk(session: Session, log: RoomLog | undefined, after: number): Generator<Entry> {
    for (
      let entry = log?.last;
      entry && entry.position > after;
      entry = entry.previous?.find(([of]) => of === log)?.[1]
    )
      if (
        !entry.line ||
        (!entry.excluded?.has(session.sid) && entry.seq > (session.cut?.[entry.sender] ?? 0))
      )
        yield entry;
  }

  #offsetAt(position: number): string {
    return this.#tag + position.toString(36);
  }
}
