import { EMPTY } from "../../kernel/collections/appended.ts";
import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import type { ExitReason, NodeDownCause } from "../../kernel/exit-reason.ts";
import { type NodeId, nodeOfPid, type Pid, serialOfPid } from "../../kernel/ids.ts";
import type { Now } from "../../kernel/time/clock.ts";
import { BEAT_MS_PER_NODE, MAX_DOWN_CAUSES, SERIALS_PER_MESSAGE } from "../limits.ts";
import type { LocalProcesses } from "../local-processes.ts";
import type { Down } from "../types.ts";
import { IncomingWatches } from "./incoming.ts";
import { OutgoingWatches } from "./outgoing.ts";
import type { MonitorMessage } from "./protocol.ts";

export type MonitorInput =
  | { readonly kind: "monitor"; readonly monitor: number; readonly pid: Pid }
  | { readonly kind: "monitorNode"; readonly monitor: number; readonly node: NodeId }
  | { readonly kind: "demonitor"; readonly monitor: number }
  /** A local process was spawned. */
  | { readonly kind: "spawned"; readonly pid: Pid }
  | { readonly kind: "exited"; readonly pid: Pid; readonly reason: ExitReason }
  | { readonly kind: "message"; readonly from: NodeId; readonly message: MonitorMessage }
  | { readonly kind: "peerUp"; readonly node: NodeId }
  | { readonly kind: "peerRejoined"; readonly node: NodeId }
  | { readonly kind: "peerDown"; readonly node: NodeId; readonly cause: NodeDownCause }
  /** The bus reconnected. Messages sent during the outage may be lost. */
  | { readonly kind: "busConnected" }
  | { readonly kind: "tick" };

export type MonitorEffect =
  | { readonly kind: "send"; readonly to: NodeId; readonly message: MonitorMessage }
  /** The monitor fires and ends. It never fires again. */
  | { readonly kind: "down"; readonly monitor: number; readonly down: Down };

interface MonitorsOptions {
  readonly self: NodeId;
  /** Updated by this machine and read by others. */
  readonly local: LocalProcesses;
  readonly heartbeatMs: number;
  roundTripMs(node: NodeId): number;
}

type Target = { readonly node: NodeId; readonly pid: Pid | undefined };

/**
 * State machine for monitors on local processes, remote processes and nodes. Each monitor fires once.
 *
 * A watcher sends the watches that it adds and removes, and the watched node sends exits. Either can be lost. So once per
 * heartbeat interval the watcher sends a checksum of its watches, and if that does not match, the full list.
 */
export class Monitors {
  readonly #self: NodeId;
  readonly #local: LocalProcesses;
  readonly #heartbeatMs: number;
  readonly #targets = new Map<number, Target>();
  readonly #watched = new Map<NodeId, OutgoingWatches>();
  readonly #incoming: IncomingWatches;
  readonly #up = new Set<NodeId>();
  readonly #downCauses = new Map<NodeId, NodeDownCause>();
  #checkAtMs: number | undefined;
  #nowMs = 0;
  #checks = 0;
  #effects: MonitorEffect[] = [];

  constructor(options: MonitorsOptions) {
    this.#self = options.self;
    this.#local = options.local;
    this.#heartbeatMs = options.heartbeatMs;
    this.#incoming = new IncomingWatches(options.local, {
      send: (to, message) => this.#send(to, message),
      roundTripMs: (node) => options.roundTripMs(node),
      nowMs: () => this.#nowMs,
    });
  }

  /** When the next `tick` is due, on the monotonic clock. */
  get deadlineMs(): number | undefined {
    return this.#checkAtMs;
  }

  /** Returns the number of monitors that have not fired, and of watches stored for other nodes. */
  gauges(): { readonly monitors: number; readonly watchesHeld: number } {
    return { monitors: this.#targets.size, watchesHeld: this.#incoming.size };
  }

  /** Cumulative counters since the node started. */
  get counts(): { readonly checks: number; readonly repairs: number } {
    return { checks: this.#checks, repairs: this.#incoming.repairs };
  }

  step(input: MonitorInput, now: Now): readonly MonitorEffect[] {
    if (this.#effects.length > 0) this.#effects = [];
    this.#nowMs = now.monotonicMs;
    switch (input.kind) {
      case "monitor":
        this.#watch(input.monitor, input.pid);
        break;
      case "monitorNode":
        this.#watchNode(input.monitor, input.node);
        break;
      case "demonitor":
        this.#unwatch(input.monitor);
        break;
      case "spawned":
        this.#local.spawned(input.pid);
        break;
      case "exited":
        this.#exited(input.pid, input.reason);
        break;
      case "message":
        if (this.#up.has(input.from)) this.#message(input.from, input.message);
        break;
      case "peerUp":
        this.#up.add(input.node);
        this.#downCauses.delete(input.node);
        break;
      case "peerRejoined":
        this.#peerRejoined(input.node);
        break;
      case "peerDown":
        this.#peerDown(input.node, input.cause);
        break;
      case "busConnected":
        for (const node of this.#watched.keys()) this.#sendFullList(node);
        this.#incoming.reconnected();
        break;
      case "tick":
        this.#tick();
        break;
    }
    return this.#effects.length === 0 ? EMPTY : this.#effects;
  }

  #watch(monitor: number, pid: Pid): void {
    const node = nodeOfPid(pid);
    const serial = serialOfPid(pid);
    if (node === this.#self) {
      if (!this.#local.alive.has(serial)) {
        this.#fire(monitor, { pid, node, reason: this.#local.reasonOf(serial) });
        return;
      }
    } else if (!this.#up.has(node) || !Number.isSafeInteger(serial)) {
      // If the node was never up here, the pid may be invalid, so report `noSuchProcess`.
      const cause = this.#downCauses.get(node);
      const reason: ExitReason =
        cause === undefined ? { kind: "noSuchProcess" } : { kind: "nodeDown", node, cause };
      this.#fire(monitor, { pid, node, reason });
      return;
    }
    this.#targets.set(monitor, { node, pid });
    const isNew = this.#watchedNode(node).watch(serial, monitor);
    if (node === this.#self) return;
    if (isNew) this.#send(node, { kind: "watch", serials: [serial] });
    this.#checkAtMs ??= this.#nowMs + this.#heartbeatMs;
  }

  #watchNode(monitor: number, node: NodeId): void {
    if (node !== this.#self && !this.#up.has(node)) {
      const cause = this.#downCauses.get(node) ?? "silent";
      this.#fire(monitor, { node, reason: { kind: "nodeDown", node, cause } });
      return;
    }
    this.#targets.set(monitor, { node, pid: undefined });
    this.#watchedNode(node).nodeMonitors.add(monitor);
  }

  #unwatch(monitor: number): void {
    const target = this.#targets.get(monitor);
    if (target === undefined) return;
    this.#targets.delete(monitor);
    const watched = this.#watched.get(target.node);
    if (watched === undefined) return;
    if (target.pid === undefined) {
      watched.nodeMonitors.delete(monitor);
    } else {
      const serial = serialOfPid(target.pid);
      const wasLast = watched.unwatch(serial, monitor);
      if (wasLast && target.node !== this.#self)
        this.#send(target.node, { kind: "unwatch", serials: [serial] });
    }
    this.#dropIfIdle(target.node, watched);
  }

  #exited(pid: Pid, reason: ExitReason): void {
    if (!this.#local.exited(pid, reason)) return;
    const serial = serialOfPid(pid);
    this.#fireExited(this.#self, serial, reason);
    this.#incoming.exited(serial);
  }

  /** Resyncs watches in both directions. The peer had declared this node down, so it dropped our watches and fired its own. */
  #peerRejoined(node: NodeId): void {
    this.#sendFullList(node);
    this.#incoming.resync(node);
  }

  #peerDown(node: NodeId, cause: NodeDownCause): void {
    if (!this.#up.delete(node)) return;
    evictOldest(this.#downCauses.set(node, cause), MAX_DOWN_CAUSES);
    this.#incoming.drop(node);
    const watched = this.#watched.get(node);
    if (watched === undefined) return;
    this.#watched.delete(node);
    const reason: ExitReason = { kind: "nodeDown", node, cause };
    for (const monitor of watched.processMonitors()) this.#fireTarget(monitor, reason);
    for (const monitor of watched.nodeMonitors) this.#fireTarget(monitor, reason);
  }

  #message(from: NodeId, message: MonitorMessage): void {
    switch (message.kind) {
      case "watch":
        this.#incoming.addWatches(from, message.serials, this.#nowMs);
        this.#checkAtMs ??= this.#nowMs + this.#heartbeatMs;
        break;
      case "unwatch":
        for (const serial of message.serials) this.#incoming.removeWatch(from, serial);
        break;
      case "exited": {
        const watched = this.#watched.get(from);
        if (watched !== undefined && message.ends.length > 0)
          watched.seen = message.first + message.ends.length - 1;
        for (const { serial, reason } of message.ends) this.#fireExited(from, serial, reason);
        break;
      }
      case "watchCheck":
        this.#incoming.check(from, message, this.#nowMs);
        break;
      case "watchResync":
        this.#sendFullList(from, true);
        break;
      case "watchAll":
        this.#incoming.receiveAll(from, message, this.#nowMs);
        this.#checkAtMs ??= this.#nowMs + this.#heartbeatMs;
        break;
    }
  }

  /** @param evenIfNone send even an empty list, because the other node asked and may hold stale watches */
  #sendFullList(node: NodeId, evenIfNone = false): void {
    if (node === this.#self || !this.#up.has(node)) return;
    const watched = this.#watched.get(node);
    if (watched !== undefined) watched.seen = 0;
    const serials = watched === undefined ? [] : [...watched.serials];
    if (serials.length === 0 && !evenIfNone) return;
    for (let index = 0; index * SERIALS_PER_MESSAGE < Math.max(1, serials.length); index += 1) {
      const start = index * SERIALS_PER_MESSAGE;
      const end = start + SERIALS_PER_MESSAGE;
      const part = serials.slice(start, end);
      this.#send(node, { kind: "watchAll", index, last: end >= serials.length, serials: part });
    }
  }

  #tick(): void {
    if (this.#checkAtMs === undefined || this.#nowMs < this.#checkAtMs) return;
    let checked = 0;
    for (const [node, watched] of this.#watched) {
      if (node === this.#self || !watched.takeCheck()) continue;
      checked += 1;
      const { size: count, digest: hash, seen } = watched;
      this.#send(node, { kind: "watchCheck", count, hash, seen });
      this.#dropIfIdle(node, watched);
    }
    this.#checks += checked;
    const isWatched = this.#incoming.resyncSilentWatchers(this.#nowMs);
    const everyMs = Math.max(this.#heartbeatMs, checked * BEAT_MS_PER_NODE);
    this.#checkAtMs = checked > 0 || isWatched ? this.#nowMs + everyMs : undefined;
  }

  /** Fires all of this node's monitors on a process that has exited. */
  #fireExited(node: NodeId, serial: number, reason: ExitReason): void {
    const watched = this.#watched.get(node);
    if (watched === undefined) return;
    for (const monitor of watched.takeMonitors(serial)) this.#fireTarget(monitor, reason);
    this.#dropIfIdle(node, watched);
  }

  #fireTarget(monitor: number, reason: ExitReason): void {
    const target = this.#targets.get(monitor);
    if (target === undefined) return;
    this.#targets.delete(monitor);
    const { node, pid } = target;
    this.#fire(monitor, pid === undefined ? { node, reason } : { pid, node, reason });
  }

  #fire(monitor: number, down: Down): void {
    this.#effects.push({ kind: "down", monitor, down });
  }

  #send(to: NodeId, message: MonitorMessage): void {
    this.#effects.push({ kind: "send", to, message });
  }

  #watchedNode(node: NodeId): OutgoingWatches {
    return getOrCreate(this.#watched, node, () => new OutgoingWatches());
  }

  #dropIfIdle(node: NodeId, watched: OutgoingWatches): void {
    if (watched.isIdle || (node === this.#self && watched.size === 0 && watched.nodeMonitors.size === 0)) {
      this.#watched.delete(node);
    }
  }
}
