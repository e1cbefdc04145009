import { Adapter, type BroadcastOptions } from "socket.io-adapter";
import type { ClusterNode } from "../../index.ts";
import { getOrCreate } from "../../kernel/get-or-create.ts";
import { realClock } from "../../kernel/real-clock.ts";
import { encodableFields, encode } from "./codec.ts";
import type { Session } from "./journal.ts";
import { now, type Operation, type Peer } from "./mesh.ts";
import type { Settings } from "./options.ts";
import { type RecoveryHost, SessionRecovery } from "./recovery.ts";
import { count, type Flags, type Room, type RoomCounts, Router, STALLED_MS, type Target } from "./router.ts";

/** Socket.IO's packet type of an event. */
export const EVENT = 2;

/** While rooms change often, their announcements are collected for this long. An emit or an awaited join sends them at once. */
const BATCH_MS = 3;

/** A closing server waits for a round of this length without emits or requests, for at most this many rounds. */
const LINGER = { ms: 100, rounds: 10 } as const;

/** The options of a Socket.IO server that recovery depends on. */
export interface ServerOptions {
  readonly connectionStateRecovery?: { readonly maxDisconnectionDuration: number };
  readonly pingInterval?: number;
  readonly pingTimeout?: number;
}

/** The in-memory adapter's methods, which act on this server only. They are looked up at each call, since uWebSockets.js patches them. */
const local = Adapter.prototype;

/** The part of one Socket.IO server that its namespaces share: it announces their rooms, and serves the other servers. */
export class Hub extends Router implements RecoveryHost {
  readonly recovery: SessionRecovery | undefined;
  /** A dynamic namespace can briefly have two adapters, while it is removed and created again. */
  readonly adapters = new Map<string, Set<Adapter>>();
  closed: Promise<void> | undefined;
  readonly #startedAtMs = now();
  readonly #changed = new Map<string, Set<Room | null>>();
  #changedAtMs = 0;
  #announced: Promise<void> | undefined;

  constructor(node: ClusterNode, settings: Settings, options: ServerOptions) {
    super(node, settings, { isServer: true, isPartial: settings.announce !== undefined });
    const { connectionStateRecovery, pingInterval = 25_000, pingTimeout = 20_000 } = options;
    const ttlMs = connectionStateRecovery?.maxDisconnectionDuration;
    // A broken connection goes unnoticed until its ping times out.
    const limits = ttlMs && {
      ttlMs,
      keepMs: ttlMs + pingInterval + pingTimeout,
      bytes: settings.recoveryBytes,
    };
    this.recovery = limits ? new SessionRecovery(this, limits) : undefined;
  }

  changed(namespace: string, room: Room | null): void {
    if (this.mesh.isClosed || (room !== null && !this.isAnnounced(namespace, room))) return;
    if (this.#changed.size === 0) {
      const previousMs = this.#changedAtMs;
      this.#changedAtMs = now();
      if (this.#changedAtMs - previousMs > 2 * BATCH_MS) this.mesh.flushSoon();
      else realClock.after(BATCH_MS, () => this.mesh.flush());
    }
    getOrCreate(this.#changed, namespace, () => new Set()).add(room);
  }

  /** Resolves when the other servers know the rooms as they are now, or after `STALLED_MS`. All joins of one tick share it. */
  announced(): Promise<void> {
    this.#announced ??= Promise.resolve().then(async () => {
      this.#announced = undefined;
      const peers = this.mesh.reachable().filter(({ link }) => !link.isStalled(now(), STALLED_MS));
      await this.mesh.ask(peers, "ping", [], STALLED_MS).catch(() => undefined);
    });
    return this.#announced;
  }

  /** Delivers an event to the sockets of this server. @param sender undefined for this server */
  deliver(
    target: Target,
    flags: Flags,
    data: readonly unknown[],
    sender: string | undefined,
    seq: number,
    line: string,
  ): void {
    const offset = flags.volatile ? undefined : this.recovery?.record(target, sender, seq, line);
    for (const adapter of this.adapters.get(target[0]) ?? []) {
      // Socket.IO encodes a packet even if nobody gets it.
      if (
        target[1].length === 0
          ? adapter.sids.size === 0
          : !target[1].some((room) => adapter.rooms.has(room as string))
      )
        continue;
      local.broadcast.call(
        adapter,
        { type: EVENT, data: offset === undefined ? data : [...data, offset] },
        optionsOf(target, flags),
      );
    }
  }

  /** Applies `socketsJoin`, `socketsLeave` or `disconnectSockets` on this server. */
  apply(kind: "join" | "leave" | "disconnect", target: Target, argument: readonly Room[] | boolean): void {
    this.recovery?.command(kind, target, argument as Room[]);
    for (const adapter of this.adapters.get(target[0]) ?? []) {
      if (kind === "disconnect")
        local.disconnectSockets.call(adapter, optionsOf(target), argument as boolean);
      else
        local[kind === "join" ? "addSockets" : "delSockets"].call(
          adapter,
          optionsOf(target),
          argument as string[],
        );
    }
  }

  closeSocket({ namespace, sid }: Session, isReturningHere: boolean): void {
    for (const { nsp } of this.adapters.get(namespace) ?? []) {
      // `cleanupEmptyChildNamespaces` wraps `_remove`, and would discard the namespace that the new socket is connecting to.
      const { _remove } = nsp;
      if (isReturningHere) nsp._remove = Object.getPrototypeOf(nsp)._remove;
      const socket = nsp.sockets.get(sid);
      this.guard(() => socket?._onclose("transport close"));
      nsp._remove = _remove;
      // The connection may be alive, if an attempt that its client gave up arrives late. Its other namespaces get time to recover first.
      if (socket !== undefined) realClock.after(1_000, () => socket.conn.close());
    }
  }

  /** Hands the sessions over, and waits until the other servers have received everything. */
  close(): Promise<void> {
    this.closed ??= (async () => {
      // `io.close()` closes the sockets of the other namespaces after it has called this.
      await Promise.resolve();
      await this.recovery?.close().catch(this.settings.onError);
      // Async listeners of "disconnect" often emit after a query.
      for (
        let round = 0, lastId = -1;
        round < LINGER.rounds && this.mesh.liveServers().length > 0;
        round += 1
      ) {
        if (this.mesh.nextId() === lastId + 1) break;
        lastId = this.mesh.nextId();
        await new Promise<void>((resolve) => realClock.after(LINGER.ms, resolve));
      }
      await this.mesh.ask(this.mesh.liveServers(), "ping").catch(this.settings.onError);
      this.leave();
    })();
    return this.closed;
  }

  override socketCount(namespace: string, room: Room | null): number {
    return super.socketCount(namespace, room) + Math.max(0, this.#localCount(namespace, room));
  }

  override roomCounts(namespace: string): Map<string, number> {
    const counts = super.roomCounts(namespace);
    for (const { rooms } of this.adapters.get(namespace) ?? [])
      for (const [room, { size }] of rooms) count(counts, [room], size);
    return counts;
  }

  override onOpen(peer: Peer): void {
    super.onOpen(peer);
    const all = new Map<string, Set<Room | null>>();
    const add = (namespace: string, rooms: Iterable<Room>): void => {
      const known = getOrCreate(all, namespace, () => new Set([null]));
      for (const room of rooms) if (this.isAnnounced(namespace, room)) known.add(room);
    };
    for (const [namespace, adapters] of this.adapters)
      for (const { rooms } of adapters) add(namespace, rooms.keys());
    for (const session of this.recovery?.bySid.values() ?? [])
      add(session.namespace, this.recovery?.journal.roomsOf(session) ?? []);
    this.mesh.send(peer, JSON.stringify(["snapshot", 0, this.#startedAtMs, this.#countsOf(all)]));
  }

  override beforeFlush(): void {
    if (this.#changed.size === 0) return;
    const line = JSON.stringify(["rooms", 0, this.#changedAtMs, this.#countsOf(this.#changed)]);
    this.#changed.clear();
    for (const peer of this.mesh.all.values()) this.mesh.send(peer, line);
  }

  override onOperation(peer: Peer, operation: Operation, line: string): void {
    const [kind, id, first, second, third] = operation;
    const target = first as Target;
    const reply = (value: unknown): void => this.mesh.reply(peer, id, value);
    if (kind === "emit") this.deliver(target, second as Flags, third as unknown[], peer.pid, id, line);
    else if (kind === "emitWithAck") this.#collectAcks(peer, id, target, second as Flags, third as unknown[]);
    else if (kind === "fetch") this.#describeSockets(target).then(reply).catch(this.settings.onError);
    else if (kind === "serverEmit") {
      const [adapter] = [...(this.adapters.get(first as string) ?? [])].reverse();
      if (adapter === undefined && id > 0) reply([]);
      const ack = id > 0 ? [(...values: unknown[]) => this.guard(() => reply([values.slice(0, 1)]))] : [];
      adapter?.nsp._onServerSideEmit([...(second as unknown[]), ...ack]);
    } else if (kind === "join" || kind === "leave" || kind === "disconnect") {
      this.guard(() => this.apply(kind, target, second as Room[]));
      this.beforeFlush();
      if (kind === "join") this.mesh.send(peer, encode(["joined", 0, second]));
    } else if (kind === "release" || kind === "export" || kind === "adopt")
      Promise.resolve(this.recovery?.answer(peer, operation)).then(reply).catch(this.settings.onError);
    else super.onOperation(peer, operation, line);
  }

  override onDraining(): Promise<unknown> {
    if (this.closed === undefined && (this.recovery?.bySid.size ?? 0) > 0)
      this.settings.onError(
        new Error("The node drains before io.close(), so its clients cannot recover. Call io.close() first."),
      );
    return this.closed ?? super.onDraining();
  }

  override onLoss(): void {
    this.recovery?.journal.markLoss();
  }

  override onTick(nowMs: number): void {
    super.onTick(nowMs);
    this.recovery?.tick(nowMs);
  }

  #collectAcks(peer: Peer, id: number, target: Target, flags: Flags, data: unknown[]): void {
    const [adapter] = [...(this.adapters.get(target[0]) ?? [])].reverse();
    const packet: { type: number; data: unknown[]; id?: number } = { type: EVENT, data };
    let missing = 0;
    const cancel = realClock.after(flags.timeout ?? 0, () => {
      for (const socket of adapter?.nsp.sockets.values() ?? []) socket.acks.delete(packet.id);
    });
    const update = (change: number): void => {
      missing += change;
      if (missing > 0) return;
      cancel();
      this.mesh.reply(peer, id, null);
    };
    const onAck = (...values: unknown[]): void => {
      // In a list, so that an acknowledgement without a value stays undefined.
      this.guard(() => this.mesh.reply(peer, id, values.slice(0, 1), "part"));
      update(-1);
    };
    if (adapter === undefined) update(0);
    else local.broadcastWithAck.call(adapter, packet, optionsOf(target, flags), update, onAck);
  }

  async #describeSockets(target: Target): Promise<unknown[]> {
    const found = Array.from(this.adapters.get(target[0]) ?? [], (adapter) =>
      local.fetchSockets.call(adapter, optionsOf(target)),
    );
    return (await Promise.all(found))
      .flat()
      .map(({ data, handshake: { sessionStore: _, ...handshake }, id, rooms }) => ({
        id,
        handshake: encodableFields(handshake),
        rooms: [...rooms].filter((room) => typeof room !== "bigint"),
        data: encodableFields(data),
      }));
  }

  #countsOf(rooms: ReadonlyMap<string, ReadonlySet<Room | null>>): RoomCounts {
    return Array.from(rooms, ([namespace, names]) => [
      namespace,
      Array.from(names, (room) => [room, this.#localCount(namespace, room)]),
    ]);
  }

  /** Returns -1 if this server needs no events of the room. */
  #localCount(namespace: string, room: Room | null): number {
    const adapters = this.adapters.get(namespace);
    let sockets = 0;
    for (const { rooms, sids } of adapters ?? [])
      sockets += (room === null ? sids : rooms.get(room as string))?.size ?? 0;
    const isNeeded =
      sockets > 0 ||
      (room === null && adapters) ||
      this.recovery?.journal.members(namespace, room ?? undefined);
    return isNeeded ? sockets : -1;
  }
}

function optionsOf([, rooms, except]: Target, flags: Flags = {}): BroadcastOptions {
  return {
    rooms: new Set(rooms),
    except: except.length > 0 ? new Set(except) : undefined,
    flags,
  } as BroadcastOptions;
}
