import { exposeGauges, type Gauges, sumOf } from "../../kernel/gauges.ts";
import { getOrCreate } from "../../kernel/get-or-create.ts";
import { hashText } from "../../kernel/hash.ts";
import { realClock } from "../../kernel/real-clock.ts";
import { copyString } from "../../kernel/text.ts";
import { decode, encodableFields } from "./codec.ts";
import { type Entry, Journal, type Session } from "./journal.ts";
import { type Mesh, now, type Operation, type Peer, REQUEST_MS } from "./mesh.ts";
import type { Room, Target } from "./router.ts";

/** Disconnected sessions on one server. Beyond this, the oldest are dropped. */
const MAX_PARKED = 1_000_000;
/**
 * How many events a handover passes on for each room of a session: `total` for all sessions together, but at least `min` each. That is
 * about 10 s of what a server can deliver. Sessions whose clients have been away for `awayMs` need more, and share a second `total`.
 */
const HANDOVER_EVENTS = { total: 1_000_000, min: 64, awayMs: 1_000 } as const;
/** How long a handover may take. It may move the whole journal, and should end within the 30 s that Kubernetes grants. */
const HANDOVER_MS = 20_000;
/** How often a session is looked up, or a cut is taken, while servers come and go. */
const ATTEMPTS = 4;
/** Clients send these, and they are passed to other servers. Real pids and offsets have about 20 characters. */
const MAX_TOKEN_CHARS = 256;
/** The cut of a sender that has closed. */
const ALL = Number.MAX_SAFE_INTEGER;

type Cut = Record<string, number>;
type SessionState = readonly [
  namespace: string,
  sid: string,
  pid: string,
  rooms: Room[],
  data: unknown,
  ttlMs: number,
];
/** Each event once, and for each session either its base offset and the indexes of its events, or null. */
type Export = readonly [
  events: [offset: string, line: string][],
  histories: ([string | null, number[]] | null)[],
];

export interface RecoveryHost {
  readonly mesh: Mesh;
  /** Announces a change of the room, or of the namespace if it is null. */
  changed(namespace: string, room: Room | null): void;
  /** Closes the socket of a session whose client has come back on another connection. That parks the session. */
  closeSocket(session: Session, isReturningHere: boolean): void;
}

/**
 * Connection state recovery. A session and its events stay on the client's server. They move when the client reconnects to another
 * server, or when their server closes:
 *
 * 1. The new server joins the session's rooms, and then asks every sender for the id of its last emit: the cut.
 * 2. The old server waits until it has received everything up to the cut, and sends the session's events up to it.
 * 3. Every emit after the cut reaches the new server directly, so nothing is lost or repeated.
 */
export class SessionRecovery {
  readonly journal: Journal;
  readonly bySid = new Map<string, Session>();
  readonly #byPid = new Map<string, Session>();
  /** In the order in which they were parked. */
  readonly #parked = new Set<Session>();
  readonly #inheriting = new Set<Session>();
  readonly #host: RecoveryHost;
  readonly #limits: { readonly ttlMs: number; readonly keepMs: number; readonly bytes: number };
  readonly #self: string;
  #isClosing = false;
  #closingAtMs = 0;

  constructor(host: RecoveryHost, limits: { ttlMs: number; keepMs: number; bytes: number }) {
    this.#host = host;
    this.#limits = limits;
    this.#self = host.mesh.process?.pid ?? "";
    this.journal = new Journal(hashText(this.#self).toString(36));
    exposeGauges(host.mesh, (gauges) => this.#readGauges(gauges));
  }

  open(namespace: string, sid: string, pid: string, rooms: Iterable<Room>, state: Session["state"]): Session {
    const start = this.journal.position;
    const inherited = { base: undefined, entries: [] };
    const session: Session = {
      namespace,
      sid,
      pid,
      start,
      startedAtMs: now(),
      rooms: new Map(),
      floor: 0,
      inherited,
      state,
      expiresAtMs: 0,
    };
    this.bySid.set(sid, session);
    this.#byPid.set(pid, session);
    for (const room of [undefined, ...rooms]) this.change(session, "join", room);
    return session;
  }

  change(session: Session, change: "join" | "leave", room?: Room): void {
    this.journal[change](session, room);
    this.#host.changed(session.namespace, room ?? null);
  }

  drop(session: Session): void {
    if (this.bySid.get(session.sid) !== session) return;
    for (const room of [...this.journal.roomsOf(session), undefined]) this.change(session, "leave", room);
    this.bySid.delete(session.sid);
    this.#byPid.delete(session.pid);
    this.#parked.delete(session);
    this.#inheriting.delete(session);
    session.resuming?.end();
  }

  park(session: Session, data: unknown, ttlMs = this.#limits.ttlMs): void {
    Object.assign(session, { state: "parked", data, expiresAtMs: now() + ttlMs });
    this.#parked.add(session);
    session.resuming?.end();
  }

  /** Its socket has left all rooms. A client that did not get past the middlewares was sent nothing, so it may try again. */
  abandon(session: Session): void {
    if (session.state === "resuming") this.park(session, session.data, session.expiresAtMs - now());
    else this.drop(session);
  }

  /** Applies `socketsJoin`, `socketsLeave` or `disconnectSockets` to the sessions whose clients are away. */
  command(kind: string, [namespace, rooms, except]: Target, argument: readonly Room[]): void {
    const members = (rooms.length === 0 ? [undefined] : rooms).flatMap((room) => [
      ...(this.journal.members(namespace, room) ?? []),
    ]);
    for (const session of members.filter(
      ({ rooms: own, state }) => state !== "connected" && !except.some((room) => own.has(room)),
    )) {
      // A session that is on its way has a copy of its rooms elsewhere, so it is given up.
      if (kind === "disconnect" || session.state !== "parked") this.drop(session);
      else for (const room of argument) this.change(session, kind as "join" | "leave", room);
    }
  }

  record(target: Target, sender: string | undefined, seq: number, line: string): string | undefined {
    const offset = this.journal.record(target, sender ?? this.#self, seq, copyString(line), now());
    this.journal.evict(0, this.#limits.bytes);
    return offset;
  }

  /** Reserves the session for a new socket. Returns undefined if it cannot be recovered without a gap. */
  async restore(namespace: string, pid: string, offset: string): Promise<Session | undefined> {
    if (pid.length > MAX_TOKEN_CHARS || offset.length > MAX_TOKEN_CHARS) return undefined;
    await this.#fetch(namespace, pid, offset);
    const session = await this.#release(namespace, pid, true);
    if (session === undefined || this.#isClosing || !this.#parked.delete(session)) return undefined;
    if (this.journal.missed(session, offset) === undefined) return void this.drop(session);
    session.state = "resuming";
    // A further attempt of the client waits for the middlewares, but not so long that its request times out.
    session.settled = new Promise<void>((resolve) => {
      const cancel = realClock.after(REQUEST_MS / 2, resolve);
      const end = (): void => {
        session.resuming = undefined;
        cancel();
        resolve();
      };
      session.resuming = { offset, end };
    });
    return session;
  }

  /** Its socket has passed the middlewares. Returns the arguments of the missed events, or drops the session if some are unknown. */
  resume(session: Session): unknown[][] | undefined {
    const missed = this.journal.replay(session, session.resuming?.offset ?? "");
    if (missed === undefined) return void this.drop(session);
    session.state = "connected";
    session.resuming?.end();
    return missed.map((entry) => [...(decode<Operation>(entry.line ?? "")[4] as unknown[]), entry.offset]);
  }

  /** Answers a request of another server. */
  async answer(peer: Peer, [kind, , first, second, third]: Operation): Promise<unknown> {
    if (kind === "export")
      return this.#export(first as [string, Room[]][], second as Cut, third as string | null);
    if (kind === "adopt") return !this.#isClosing && this.#pull(peer, first as SessionState[], null);
    const session = await this.#release(first as string, second as string);
    return session && this.#stateOf(session);
  }

  /** Hands all sessions to another server. */
  async close(): Promise<void> {
    this.#isClosing = true;
    this.#closingAtMs = now();
    await Promise.all(Array.from(this.bySid.values(), ({ namespace, pid }) => this.#release(namespace, pid)));
    const { mesh } = this.#host;
    // The newest server is the least likely to be replaced next.
    for (const peer of mesh.liveServers().sort((a, b) => b.statusAtMs - a.statusAtMs)) {
      if (this.#parked.size === 0) return;
      const states = Array.from(this.#parked, (session) => this.#stateOf(session));
      if ((await mesh.ask([peer], "adopt", [states], HANDOVER_MS)).waiting.size > 0) return;
    }
  }

  tick(nowMs: number): void {
    for (const session of this.#parked) {
      if (session.expiresAtMs > nowMs && this.#parked.size <= MAX_PARKED) break;
      this.drop(session);
    }
    this.journal.evict(nowMs - this.#limits.keepMs, this.#limits.bytes);
    for (const session of this.#inheriting) {
      const last = session.inherited.entries.at(-1);
      if (last?.line !== undefined) break;
      session.inherited = { base: last?.offset ?? session.inherited.base, entries: [] };
      this.#inheriting.delete(session);
    }
  }

  #readGauges(gauges: Gauges): void {
    const sessions = [...this.bySid.values()];
    this.journal.readGauges(gauges);
    gauges.counts({
      sessions: this.#byPid.size,
      parked: this.#parked.size,
      inheriting: this.#inheriting.size,
    });
    gauges.holds({
      sessions: sessions.length,
      roomMembers: sumOf(sessions, ({ rooms }) => rooms.size),
      parked: sessions.filter((session) => this.#parked.has(session)).length,
      inheriting: sessions.filter((session) => this.#inheriting.has(session)).length,
    });
  }

  /** Moves the session here if another server has it. It looks again if a handover was faster. */
  async #fetch(namespace: string, pid: string, offset: string): Promise<void> {
    const { mesh } = this.#host;
    const isWanted = (): boolean => !this.#byPid.has(pid) && !this.#isClosing;
    const isMoving = (): boolean => this.#byPid.get(pid)?.state === "moving";
    const untilMs = now() + REQUEST_MS;
    for (let attempt = 0; attempt < ATTEMPTS && now() < untilMs; attempt += 1) {
      if (isMoving()) await this.#byPid.get(pid)?.settled;
      if (!isWanted()) return;
      const { hasLostPeer, replies } = await mesh.ask(mesh.liveServers(), "release", [namespace, pid]);
      const offers = [...replies].filter(([, state]) => state);
      if (offers.length === 0 && !hasLostPeer && !isMoving()) return;
      for (const [peer, state] of offers)
        if (isWanted()) await this.#pull(peer, [state as SessionState], offset);
    }
  }

  /** Returns the session if it is parked here, or can be. */
  async #release(namespace: string, pid: string, isReturningHere = false): Promise<Session | undefined> {
    // A session that moves here resumes next.
    if (this.#byPid.get(pid)?.state === "moving") await this.#byPid.get(pid)?.settled;
    await this.#byPid.get(pid)?.settled;
    const session = this.#byPid.get(pid);
    if (session?.namespace !== namespace) return undefined;
    if (session.state === "connected") this.#host.closeSocket(session, isReturningHere);
    return this.#parked.has(session) && session.expiresAtMs > now() ? session : undefined;
  }

  #stateOf(session: Session): SessionState {
    const { data, expiresAtMs, namespace, pid, sid } = session;
    return [namespace, sid, pid, this.#movableRooms(session), encodableFields(data), expiresAtMs - now()];
  }

  #movableRooms(session: Session): Room[] {
    return this.journal.roomsOf(session).filter((room) => typeof room === "string" || Number.isFinite(room));
  }

  /** Never rejects. @param offset the client's, if it is known */
  #pull(from: Peer, offered: readonly SessionState[], offset: string | null): Promise<void> {
    const { mesh } = this.#host;
    const states = offered.filter(([, , pid]) => !this.#byPid.has(pid));
    const sessions = states.map(([namespace, sid, pid, rooms]) =>
      this.open(namespace, sid, pid, rooms, "moving"),
    );
    const timeoutMs = offset === null ? HANDOVER_MS : REQUEST_MS;
    const move = async (attempt: number): Promise<void> => {
      const cut: Cut = { [this.#self]: mesh.nextId() };
      const { hasLostPeer, replies, waiting } = await mesh.ask(mesh.reachable(), "ping");
      if (waiting.size > 0) return;
      for (const { pid, status } of mesh.all.values()) if (status === "gone") cut[pid] = ALL;
      for (const [{ pid }, lastId] of replies) cut[pid] = lastId as number;
      const wanted = states.map(([, , pid, rooms]) => [pid, rooms]);
      // It is not known yet whether a lost sender has closed or is away.
      const exported = hasLostPeer
        ? null
        : (await mesh.ask([from], "export", [wanted, cut, offset], timeoutMs)).replies.get(from);
      if (exported === null && attempt < ATTEMPTS && from.status === "up") return move(attempt + 1);
      const [events, histories] = (exported ?? [[], []]) as Export;
      const entries = events.map(([at, line]) => this.journal.append(at, "", 0, line, now()));
      for (const [index, session] of sessions.entries()) {
        const history = histories[index];
        const state = states[index];
        if (!history || !state || this.bySid.get(session.sid) !== session) continue;
        Object.assign(session, {
          cut,
          inherited: { base: history[0] ?? undefined, entries: history[1].map((at) => entries[at]) },
        });
        this.#inheriting.add(session);
        this.park(session, state[4], state[5]);
      }
    };
    const dropFailed = (): void => {
      for (const session of sessions) if (session.state === "moving") this.drop(session);
    };
    const moved = move(1).then(dropFailed, dropFailed);
    for (const session of sessions) session.settled = moved;
    return moved;
  }

  /** Drops the sessions and returns their events. Returns null, and keeps them, if the cut must be taken again. */
  async #export(
    wanted: readonly [pid: string, rooms: Room[]][],
    cut: Cut,
    offset: string | null,
  ): Promise<Export | null> {
    const { mesh } = this.#host;
    const { hasLostPeer, replies, waiting } = await mesh.ask(mesh.reachable(), "ping");
    if (waiting.size > 0) return [[], []];
    const peers = [...mesh.all.values()].filter(({ status }) => status !== "gone");
    // Both servers must have heard from the same senders.
    const isHeard = ([pid, id]: [string, number]): boolean => {
      const peer = mesh.all.get(pid as Peer["pid"]);
      return peer ? peer.status === "gone" || replies.has(peer) : id === ALL || pid === this.#self;
    };
    if (hasLostPeer || !Object.entries(cut).every(isHeard)) return null;
    if (peers.some(({ pid, status }) => status === "up" && !(pid in cut))) return null;
    // An unreachable sender may still hold events for the sessions that it knew here.
    const awayAtMs = Math.max(
      0,
      ...peers.map(({ status, statusAtMs }) => (status === "away" ? statusAtMs : 0)),
    );
    const { awayMs, min, total } = HANDOVER_EVENTS;
    const away = new Set(
      wanted.flatMap(([pid]) => {
        const session = this.#byPid.get(pid);
        return session && session.expiresAtMs - this.#limits.ttlMs < this.#closingAtMs - awayMs
          ? [session]
          : [];
      }),
    );
    const indexes = new Map<Entry, number>();
    const histories = wanted.map(([pid, rooms]): Export[1][number] => {
      const session = this.#byPid.get(pid);
      if (session?.state !== "parked") return null;
      const { base, entries } =
        offset === null
          ? this.journal.history(
              session,
              0,
              Math.max(min, total / (away.has(session) ? away.size : wanted.length)),
            )
          : { base: offset, entries: this.journal.missed(session, offset) };
      // A `socketsJoin` or `socketsLeave` may have come since the other server got the rooms.
      const isOutdated = JSON.stringify(rooms) !== JSON.stringify(this.#movableRooms(session));
      this.drop(session);
      if (entries === undefined || isOutdated || session.startedAtMs < awayAtMs) return null;
      const own = entries.filter(({ sender, seq }) => seq <= (cut[sender] ?? Infinity));
      return [base ?? null, own.map((entry) => getOrCreate(indexes, entry, () => indexes.size))];
    });
    return [Array.from(indexes.keys(), (entry) => [entry.offset, entry.line ?? ""]), histories];
  }
}
