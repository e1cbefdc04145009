import { BoundedQueue } from "../../kernel/collections/bounded-queue.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { lowerBound } from "../../kernel/collections/lower-bound.ts";
import { type Gauges, sumOf } from "../../kernel/telemetry/gauges.ts";
import type { Room, Target } from "./operations.ts";
import { sizeOf } from "./router.ts";

/** The key of the events to a whole namespace. Not `undefined` or `null`, which Socket.IO takes as the names of rooms. */
export const EVERYBODY = Symbol("everybody");
export type Key = Room | typeof EVERYBODY;

/** The sender of `io.local` emits. */
export const LOCAL = "local";

/** How many rooms that a session has left keep their events for it. A client that is further behind does not recover. */
const MAX_LEFT_ROOMS = 32;

/** The id of an emit for each sender. */
export type Cut = Readonly<Record<string, number>>;

/** One event that this server has delivered, or would have delivered to a disconnected client. */
export interface Entry {
  /** Its place in the journal that recorded it. */
  readonly position: number;
  /** What clients get as the last argument, and present when they reconnect. */
  readonly offset: string;
  readonly sender: string;
  /** The sender's id of the emit. */
  readonly seq: number;
  readonly atMs: number;
  /** The encoded emit. Without it, the entry is a marker: nothing up to here can be replayed. */
  line: string | undefined;
  /** The sessions that were left out, resolved at the time of the emit. */
  excluded: ReadonlySet<string> | undefined;
  /** The previous entry in the chain of each of its rooms. */
  previous: (readonly [chain: unknown, Entry | undefined])[] | undefined;
}

/** The entries of a chain from `last` back to the position `after`. */
export type Span = { readonly chain: unknown; readonly last: Entry; readonly after: number };

/** A session's events on one server: a list with the newest first, or the entries of its spans between two cuts. */
export type Part = Entry[] | { readonly spans: readonly Span[]; readonly after: Cut; readonly until: Cut };

interface RoomLog {
  readonly members: Set<Member>;
  last: Entry | undefined;
}

/** What the journal knows of a session. */
export interface Member {
  readonly namespace: string;
  readonly sid: string;
  /** The journal's position and the time at which it joined each room. */
  readonly rooms: Map<Key, { readonly position: number; readonly atMs: number }>;
  /** Its events in the rooms that it has left. */
  left: Span[];
  /** Its events on earlier servers, newest first. They include each sender's emits up to the id in `cut`. */
  inherited: readonly Part[];
  cut: Cut;
}

/** The recent events of this server's sessions, in one chain per room. It uses no clock or I/O. */
export class Journal<Session extends Member> {
  bytes = 0;
  position = 0;
  readonly #tag: string;
  /** Limited by `recoveryBytes`. */
  readonly #entries = new BoundedQueue<Entry>();
  readonly #namespaces = new Map<string, Map<Key, RoomLog>>();
  #loss: Entry | undefined;

  /** @param tag distinguishes its offsets from those of other servers */
  constructor(tag: string) {
    this.#tag = `${tag}.`;
  }

  namespaces(): Iterable<string> {
    return this.#namespaces.keys();
  }

  members(namespace: string, room: Key): ReadonlySet<Session> | undefined {
    return this.#namespaces.get(namespace)?.get(room)?.members as Set<Session> | undefined;
  }

  /** The sessions that the target selects. */
  select(target: Target): Session[] {
    const members = new Set(
      keysOf(target).flatMap((room) => [...(this.members(target.namespace, room) ?? [])]),
    );
    return [...members].filter(({ rooms }) => !target.except.some((room) => rooms.has(room)));
  }

  join(session: Session, room: Key, atMs: number): void {
    if (session.rooms.has(room)) return;
    session.rooms.set(room, { position: this.position, atMs });
    const rooms = getOrCreate(this.#namespaces, session.namespace, () => new Map());
    getOrCreate(rooms, room, () => ({ members: new Set<Session>(), last: undefined })).members.add(session);
  }

  leave(session: Session, room: Key): void {
    const rooms = this.#namespaces.get(session.namespace);
    const log = rooms?.get(room);
    if (!log?.members.delete(session)) return;
    const { left } = session;
    const joined = session.rooms.get(room)?.position ?? 0;
    let { last } = log;
    while (last && last.position > joined && last.excluded?.has(session.sid)) last = previousIn(log, last);
    if (left.push(...spansOf(log, last, joined)) > MAX_LEFT_ROOMS) {
      const { offset, position } = (left.sort(byPosition)[1] as Span).last;
      left.splice(0, 2, ...spansOf(undefined, markerOf(offset, position + 0.5), 0));
    }
    session.rooms.delete(room);
    if (log.members.size === 0) rooms?.delete(room);
    if (rooms?.size === 0) this.#namespaces.delete(session.namespace);
  }

  /** Returns the offset of the event, or undefined if no session is in its rooms. @param skipped sockets to leave out besides `except` */
  record(
    target: Target,
    { atMs, line, sender, seq }: Pick<Entry, "sender" | "seq" | "line" | "atMs">,
    skipped?: ReadonlySet<string>,
  ): string | undefined {
    const known = this.#namespaces.get(target.namespace);
    const logs = keysOf(target).flatMap((room) => known?.get(room) ?? []);
    if (logs.length === 0) return undefined;
    const sids = target.except.flatMap((room) =>
      Array.from(known?.get(room)?.members ?? [], ({ sid }) => sid),
    );
    const excluded = sids.length > 0 ? new Set([...sids, ...(skipped ?? [])]) : skipped;
    const position = ++this.position;
    const offset = this.#tag + position.toString(36);
    const previous = logs.map((log) => [log, log.last] as const);
    const entry = { position, offset, sender, seq, atMs, line, excluded, previous };
    this.keep(entry);
    for (const log of logs) log.last = entry;
    return offset;
  }

  /** An entry that is in no room, for a list of events. */
  recordApart(line: string, atMs: number): Entry {
    const entry = { ...markerOf(this.#tag + (++this.position).toString(36)), line, atMs };
    this.keep(entry);
    return entry;
  }

  /** Counts the entry, and evicts it in its turn. */
  keep(entry: Entry): void {
    this.#entries.push(entry);
    this.bytes += bytesOf(entry);
  }

  /** Events may be missing here, so no client that was at an earlier offset can recover. */
  markLoss(): void {
    this.#loss = markerOf(undefined, ++this.position);
  }

  evict(beforeMs: number, maxBytes: number): void {
    for (
      let entry = this.#entries.peek();
      entry && (entry.atMs < beforeMs || this.bytes > maxBytes);
      entry = this.#entries.peek()
    ) {
      this.bytes -= bytesOf(entry);
      turnIntoMarker(entry);
      this.#entries.shift();
    }
  }

  /** The session's events on this server up to the cut, and those on earlier servers. */
  partsOf({ cut, inherited, left, namespace, rooms }: Session, until: Cut = {}): Part[] {
    const spans = [...left, ...spansOf(undefined, this.#loss, rooms.get(EVERYBODY)?.position)];
    for (const [room, { position }] of rooms) {
      const log = this.#namespaces.get(namespace)?.get(room);
      spans.push(...spansOf(log, log?.last, position));
    }
    return [{ spans, after: cut, until }, ...inherited];
  }

  /** The session's events after the offset, oldest first. Undefined if any of them is no longer known. */
  missed(session: Session, offset: string, until?: Cut): Entry[] | undefined {
    const missed: Entry[] = [];
    for (const entry of eventsOf(this.partsOf(session, until), session.sid)) {
      if (entry.offset === offset) return missed.reverse();
      if (entry.line === undefined) break;
      missed.push(entry);
    }
    return undefined;
  }

  /**
   * Like `missed`, but each event is returned only once. The client buffers replayed events until the CONNECT packet behind them.
   * If the connection breaks in between, it keeps that buffer and presents the old offset again, so a second replay would double them.
   */
  replay(session: Session, offset: string): Entry[] | undefined {
    const missed = this.missed(session, offset);
    if (missed === undefined) return undefined;
    session.left = spansOf(undefined, markerOf(missed.at(-1)?.offset ?? offset, ++this.position), 0);
    session.inherited = [];
    return missed;
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ recoveryBytes: this.bytes });
    gauges.holds({ recoveryBytes: sumOf(this.#entries, bytesOf) });
    for (const rooms of this.#namespaces.values())
      gauges.counts({ roomMembers: sumOf(rooms.values(), ({ members }) => Math.max(1, members.size)) });
  }
}

export const keysOf = ({ rooms }: Target): readonly Key[] => (rooms.length === 0 ? [EVERYBODY] : rooms);

export const bytesOf = ({ excluded, line = "" }: Entry): number => sizeOf(line) + 32 * (excluded?.size ?? 0);

/** @param offset undefined for a marker that no client can present */
export function markerOf(offset: string | undefined, position = 0): Entry {
  const none = { line: undefined, excluded: undefined, previous: undefined };
  return { position, offset: offset as string, sender: "", seq: 0, atMs: 0, ...none };
}

/** Yields a session's events and markers, newest first. */
export function* eventsOf(parts: readonly Part[], sid: string): Generator<Entry> {
  for (const part of parts) yield* Array.isArray(part) ? part : merge(part, sid);
}

const previousIn = (chain: unknown, { previous }: Entry): Entry | undefined =>
  previous?.find(([of]) => of === chain)?.[1];

/**
 * An evicted event is no gap for the one session that it left out, which is usually its sender. So it keeps a link to the last event
 * before it that did not leave that session out. The link ends in a new marker, so that evicted entries form no long chain.
 */
function turnIntoMarker(entry: Entry): void {
  entry.line = undefined;
  if (entry.excluded?.size !== 1) entry.excluded = entry.previous = undefined;
  const [sid = ""] = entry.excluded ?? [];
  entry.previous = entry.previous?.map(([chain, before]) => {
    if (before?.line === undefined && before?.excluded?.has(sid)) return [chain, previousIn(chain, before)];
    return [chain, before && markerOf(before.offset, before.position)];
  });
}

const byPosition = (a: Span, b: Span): number => a.last.position - b.last.position;

function spansOf(chain: unknown, last: Entry | undefined, after = Infinity): Span[] {
  return last !== undefined && last.position > after ? [{ chain, last, after }] : [];
}

function* merge({ after, spans, until }: Exclude<Part, Entry[]>, sid: string): Generator<Entry> {
  const cursors = spans.toSorted(byPosition);
  for (let span = cursors.pop(), newer: Entry | undefined; span; newer = span.last, span = cursors.pop()) {
    const { chain, last } = span;
    const { excluded, line, sender, seq } = last;
    const isInCuts = seq > (after[sender] ?? 0) && seq <= (until[sender] ?? Infinity);
    if (last !== newer && !excluded?.has(sid) && (isInCuts || line === undefined)) yield last;
    for (const next of spansOf(chain, previousIn(chain, last), span.after))
      cursors.splice(
        lowerBound(cursors, (other) => byPosition(other, next) < 0),
        0,
        next,
      );
  }
}
