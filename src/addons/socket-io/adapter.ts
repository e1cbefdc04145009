import type { Writable } from "node:stream";
import type { BroadcastOptions, Session as RestoredSession } from "socket.io-adapter";
import { nextMicrotask, pause } from "../../kernel/time/clock.ts";
import { systemClock } from "../web/system-clock.ts";
import { LazyJoin, waitForJoin } from "./awaited-join.ts";
import { Adapter } from "./base-adapter.ts";
import { EVENT, flagsOf, type Hub, type Packet, targetOf } from "./hub.ts";
import { type AdapterStats, isAnswered } from "./mesh.ts";
import type { CommandKind, Flags } from "./operations.ts";
import { type RefusalReason, roomsOf, type Session } from "./session.ts";

/** What the adapter needs of a Socket.IO namespace. */
export type Namespace = { readonly name: string; readonly server: object };

/** The state of connection recovery on one server. */
export interface RecoveryStats {
  /** Sockets and absent clients that can recover. */
  readonly sessions: number;
  readonly recoveryBytes: number;
  /**
   * How many clients asked this server to recover them and were refused, by reason:
   *
   * - `unknown`: no session was found. Its server was killed, or closed with none to take over. Or the client's `auth` changed before
   *   the server saw its old connection end, so it could be another user.
   * - `expired`: the session timed out.
   * - `recoveryBytes`: the session was dropped to stay within that limit.
   * - `disconnected`: the session was ended on purpose, as by `disconnectSockets`.
   * - `events`: the servers lack some missed events.
   * - `data`: `socket.data` could not be sent to another server, as when it contains a function or class instance.
   * - `interrupted`: the client's rooms or the set of servers changed while the session moved. Or the new server could not tell which
   *   events of a shared feed the client had.
   */
  readonly refusedRecoveries: Partial<Record<RefusalReason, number>>;
}

/** The adapter of one namespace. Besides Socket.IO's interface, it counts sockets and rooms without asking other servers. */
export class RollcallAdapter extends Adapter {
  readonly #hub: Hub;
  readonly #name: string;
  /** Sockets that have finished connecting. After `leaveAll()`, such a socket starts a new session. */
  readonly #tracked = new WeakSet<object>();

  constructor(nsp: Namespace, hub: Hub) {
    super(nsp);
    this.#hub = hub;
    this.#name = nsp.name;
    this.#register();
    const { recovery } = hub;
    recovery?.attempts.watch(this.nsp, (sid, run) => recovery.runMiddleware(this.#sessionOf(sid), run));
  }

  /** The number of sockets in a room, or in the namespace, on all reachable servers. Unannounced rooms count only local sockets. */
  socketCount(room?: string): number {
    return this.#hub.socketCount(this.#name, room ?? null);
  }

  /** The number of sockets in each room, on all reachable servers. Every socket is also in a room with its own id. */
  roomCounts(): Map<string, number> {
    return this.#hub.roomCounts(this.#name);
  }

  /** The rooms on all reachable servers, as with the Redis adapter. */
  async allRooms(): Promise<Set<string>> {
    await this.#hub.announced();
    return new Set(this.roomCounts().keys());
  }

  /** The figures of the whole server, not only of this namespace. */
  stats(): AdapterStats & RecoveryStats {
    const { mesh, recovery } = this.#hub;
    return {
      ...mesh.stats(),
      sessions: recovery?.bySid.size ?? 0,
      recoveryBytes: recovery?.bytes ?? 0,
      refusedRecoveries: { ...recovery?.refused },
    };
  }

  /** Resolves with the number of reachable servers, including this one. */
  override async serverCount(): Promise<number> {
    return this.#serverCount();
  }

  /** Called by Socket.IO when the namespace closes. Closing the main namespace closes the adapter of the whole server. */
  override close(): Promise<void> | undefined {
    // The main namespace closes only with its server. Others also close when they are dynamic and empty.
    if (this.#name === "/") return this.#hub.close();
    this.#hub.adapters.delete(this.#name, this);
    this.#hub.changed(this.#name, null);
    return undefined;
  }

  /** Implements `socket.join()`. See the option `waitForJoins` for the returned promise. */
  override addAll(id: string, rooms: Set<string>): Promise<void> {
    // A socket can finish connecting after its dynamic namespace was closed.
    if (!this.sids.has(id) || rooms.has(id)) this.#register();
    const connection = rooms.has(id) ? this.nsp.sockets.get(id)?.conn : undefined;
    if (connection?.listeners("flush").includes(corkBatch) === false) connection.on("flush", corkBatch);
    for (const room of rooms) this.#hub.changed(this.#name, room, id);
    if (this.#hub.recovery !== undefined) this.#track(id, rooms);
    super.addAll(id, rooms);
    // Again, because a listener of "join-room" may have sent the announcement early.
    if (this.listenerCount("join-room") + this.listenerCount("create-room") > 0)
      for (const room of rooms) this.#hub.changed(this.#name, room, id);
    return new LazyJoin(() => waitForJoin(this.#hub, this.nsp.sockets.get(id)));
  }

  /** Implements `socket.leave()`. */
  override del(id: string, room: string): void {
    const session = this.#sessionOf(id);
    if (session?.state === "connected") this.#hub.recovery?.change(session, "leave", room);
    super.del(id, room);
    this.#hub.changed(this.#name, room, id);
  }

  /** Called by Socket.IO to remove a socket from all its rooms. */
  override delAll(id: string): void {
    const session = this.#sessionOf(id);
    const rooms = this.sids.get(id);
    if (session !== undefined) this.#hub.recovery?.abandon(session);
    super.delAll(id);
    for (const room of [null, ...(rooms ?? [])]) this.#hub.changed(this.#name, room, id);
  }

  /** Implements `io.to(room).emit()`. Errors go to `onError`. */
  override broadcast(packet: Packet, options: BroadcastOptions): void {
    const hub = this.#hub;
    try {
      const isLocal = options.flags?.local === true;
      // With recovery, `socket.emit` with an acknowledgement comes here too. Only this server can receive the answer.
      if (packet.id !== undefined || packet.type !== EVENT || (isLocal && hub.recovery === undefined))
        super.broadcast({ ...packet }, options);
      else hub.broadcast(this.#name, packet, options);
    } catch (error) {
      hub.settings.onError(error);
    }
  }

  /** Socket.IO finishes after `serverCount()` calls of `count`, and as many acknowledgements as these add up to. */
  override broadcastWithAck(
    packet: Packet,
    options: BroadcastOptions,
    count: (clients: number) => void,
    ack: (value: unknown) => void,
  ): void {
    const flags = options.flags as Flags & { local?: boolean; expectSingleResponse?: boolean };
    this.#hub.guard(() => {
      let remote = 0;
      let local = 0;
      const onAck = (value: unknown): void => {
        remote += 1;
        ack(value);
      };
      const request = flags?.local
        ? undefined
        : this.#hub.emitWithAck(
            targetOf(this.#name, options),
            { ...flagsOf(options), timeout: flags?.timeout },
            packet.data,
            onAck,
          );
      for (let others = this.#serverCount() - 1; others > 0; others -= 1) count(0);
      for (const adapter of this.#withTwins()) {
        const own = adapter === this ? packet : { ...packet };
        super.broadcastWithAck.call(adapter, own, options, (clients) => (local += clients), ack);
      }
      // The last count is held back until the remote answers are known. Without it, Socket.IO reports a timeout.
      if (request === undefined) count(local);
      request?.done
        .then((done) => {
          // A single recipient that is gone times out, since success would feign its answer.
          if (isAnswered(done) && !(flags?.expectSingleResponse && local + remote === 0))
            count(local + remote);
        })
        .catch(this.#hub.settings.onError);
    });
  }

  /** Implements `io.fetchSockets()`. Rejects if a server does not answer within the timeout (default: 5 s). */
  override async fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    const remote = options.flags?.local
      ? []
      : this.#hub.fetchSockets(targetOf(this.#name, options), options.flags?.timeout);
    const local = this.#withTwins().map((adapter) => super.fetchSockets.call(adapter, options));
    return (await Promise.all([...local, remote])).flat();
  }

  /** Implements `io.allSockets()`. */
  override async sockets(rooms: Set<string>): Promise<Set<string>> {
    const sockets = (await this.fetchSockets({ rooms })) as readonly { readonly id: string }[];
    return new Set(sockets.map(({ id }) => id));
  }

  /** Implements `io.socketsJoin()`. */
  override addSockets(options: BroadcastOptions, rooms: string[]): void {
    this.#command("join", options, rooms);
  }

  /** Implements `io.socketsLeave()`. */
  override delSockets(options: BroadcastOptions, rooms: string[]): void {
    this.#command("leave", options, rooms);
  }

  /** Implements `io.disconnectSockets()`. */
  override disconnectSockets(options: BroadcastOptions, close: boolean): void {
    this.#command("disconnect", options, close);
  }

  /** Implements `io.serverSideEmit()`. Errors go to `onError`. */
  override serverSideEmit(args: unknown[]): void {
    this.#hub.guard(() => this.#hub.serverSideEmit(this.#name, args));
  }

  /** Called by Socket.IO to keep the session of a disconnected client for connection state recovery. */
  override persistSession({ data, sid }: { sid: string; data: unknown }): void {
    const session = this.#sessionOf(sid);
    if (session !== undefined) this.#hub.recovery?.park(session, data);
    // A late `leave`, as in an async listener of "disconnect", would act on the client's next socket, which has the same id.
    const socket = this.nsp.sockets.get(sid);
    if (socket !== undefined) socket.leave = () => undefined;
  }

  /** Called by Socket.IO when a client returns. Resolves with null if its session cannot be recovered. */
  override async restoreSession(pid: string, offset: string): Promise<RestoredSession> {
    const { recovery } = this.#hub;
    const session = this.#hub.handedOver
      ? undefined
      : await recovery?.restore(this.#name, pid, offset, recovery.attempts.login);
    // A closing server starts no new session. It waits until the connection has closed, and the client then tries another server.
    if (session === undefined) await this.#hub.handedOver?.then(() => pause(systemClock(), 0));
    // Socket.IO expects null, although its type does not say so.
    if (session === undefined) return null as never;
    return {
      sid: session.sid,
      pid,
      rooms: roomsOf(session),
      data: session.data,
      // Socket.IO would send them before the middlewares have accepted the client.
      missedPackets: [],
    } as RestoredSession;
  }

  /** Keeps the session of a socket up to date. A socket has finished connecting when it joins a room while it is in `nsp.sockets`. */
  #track(id: string, rooms: ReadonlySet<string>): void {
    const { recovery } = this.#hub;
    const socket = this.nsp.sockets.get(id);
    const session = this.#sessionOf(id);
    if (session?.state === "connected") for (const room of rooms) recovery?.change(session, "join", room);
    if (socket?.pid === undefined || session?.state === "connected") return;
    const isNew = !this.#tracked.has(socket);
    this.#tracked.add(socket);
    const missed = session && recovery?.resume(session, new Set([...(this.sids.get(id) ?? []), ...rooms]));
    for (const data of missed ?? []) this.#hub.guard(() => socket.packet({ type: EVENT, data }));
    const client = { connection: socket.conn.id };
    if (missed !== undefined) {
      Object.assign(session as Session, client);
      // The `addAll` for uWebSockets.js subscribes a socket only if it is new and known, and a recovered one joins before it is known.
      const restored = this.sids.get(id) ?? rooms;
      this.sids.delete(id);
      super.addAll(id, new Set(restored));
      return;
    }
    if (socket.conn.readyState !== "open") return;
    if (socket.recovered && isNew) {
      // The client must not be told that it has recovered. The connection does not know this socket yet, and would not close it.
      recovery?.refuse(socket.pid);
      socket.conn.close(true);
      nextMicrotask(() => socket._onclose("forced close"));
      return;
    }
    const identity = {
      namespace: this.#name,
      sid: id,
      pid: socket.pid,
      parent: this.#hub.parentOf(this.nsp),
    };
    recovery?.open({ ...identity, ...client, state: "connected" }, [...(this.sids.get(id) ?? []), ...rooms]);
  }

  /** The session of a socket that exists on this server. */
  #sessionOf(id: string): Session | undefined {
    const session = this.#hub.recovery?.bySid.get(id);
    // Ids that the application chooses may be the same in several namespaces.
    if (session?.namespace !== this.#name) return undefined;
    return session.state === "connected" || session.state === "resuming" ? session : undefined;
  }

  #command(kind: CommandKind, options: BroadcastOptions, argument: string[] | boolean): void {
    const target = targetOf(this.#name, options);
    if (!options.flags?.local) this.#hub.guard(() => this.#hub.command(kind, target, argument));
    this.#hub.apply(kind, target, argument, this.#hub.recovery?.caller());
  }

  /** A socket that was connecting when its dynamic namespace was removed has an adapter of its own. */
  #withTwins(): Adapter[] {
    return [...new Set([this, ...this.#hub.adapters.get(this.#name)])];
  }

  #register(): void {
    this.#hub.adapters.add(this.#name, this);
    this.#hub.changed(this.#name, null);
  }

  #serverCount(): number {
    return 1 + this.#hub.tables(this.#name).length;
  }
}

/** Engine.IO writes each packet of a batch to a WebSocket with a system call of its own. Corked, they take one. */
function corkBatch(
  this: { transport: { socket?: { _socket?: Partial<Writable> } } },
  packets: unknown[],
): void {
  const stream = packets.length > 1 ? this.transport.socket?._socket : undefined;
  if (stream?.cork === undefined) return;
  stream.cork();
  process.nextTick(() => stream.uncork?.());
}
