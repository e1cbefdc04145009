import { SetsByKey } from "../../kernel/collections/sets-by-key.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { sumOf } from "../../kernel/telemetry/gauges.ts";
import { retryDelayMs } from "../../kernel/time/retry-delay.ts";
import { EXITS_PER_MESSAGE, WATCHER_SILENCE_MS } from "../limits.ts";
import type { LocalProcesses } from "../local-processes.ts";
import type { ExitNotice, MonitorMessage } from "./protocol.ts";
import { WatcherRecord } from "./watcher-record.ts";

interface IncomingWatchesPort {
  send(to: NodeId, message: MonitorMessage): void;
  roundTripMs(node: NodeId): number;
  nowMs(): number;
}

/**
 * Other nodes' watches on this node's processes. Only watches by live nodes on live processes are stored, which bounds the memory
 * whatever a watcher requests.
 */
export class IncomingWatches {
  readonly #local: LocalProcesses;
  readonly #port: IncomingWatchesPort;
  readonly #watchers = new Map<NodeId, WatcherRecord>();
  /** The nodes that watch each process, by serial. */
  readonly #watchersOf = new SetsByKey<number, NodeId>();
  /** Times that a watcher was asked for its full watch list after a message was lost. */
  repairs = 0;

  constructor(local: LocalProcesses, port: IncomingWatchesPort) {
    this.#local = local;
    this.#port = port;
  }

  /** Number of stored watches. */
  get size(): number {
    return sumOf(this.#watchers.values(), (record) => record.serials.size);
  }

  /** Adds watches, and immediately reports the processes that are already dead. */
  addWatches(watcher: NodeId, serials: readonly number[], nowMs: number): void {
    const record = this.#recordOf(watcher);
    record.heardAtMs = nowMs;
    const dead: number[] = [];
    for (const serial of serials) {
      if (!this.#local.alive.has(serial)) dead.push(serial);
      else if (record.add(serial)) this.#watchersOf.add(serial, watcher);
    }
    this.#notifyExits(watcher, record, dead);
  }

  removeWatch(watcher: NodeId, serial: number): void {
    const record = this.#watchers.get(watcher);
    if (record?.remove(serial) === true) this.#watchersOf.delete(serial, watcher);
    else record?.unwatchExited(serial);
  }

  /** Notifies the watchers of a local process that has exited. */
  exited(serial: number): void {
    for (const watcher of this.#watchersOf.take(serial)) {
      const record = this.#watchers.get(watcher);
      record?.remove(serial);
      if (record !== undefined) this.#notifyExits(watcher, record, [serial]);
    }
  }

  check(watcher: NodeId, check: Extract<MonitorMessage, { kind: "watchCheck" }>, nowMs: number): void {
    if (check.count === 0 && !this.#watchers.has(watcher)) return;
    const record = this.#recordOf(watcher);
    record.heardAtMs = nowMs;
    const outcome = record.check(check.count, check.hash, check.seen);
    switch (outcome.kind) {
      case "same":
        break;
      case "behind":
        // The exits are queued or lost. Resending them with the same numbers is harmless.
        this.#sendExits(watcher, outcome.first, outcome.serials);
        break;
      case "different":
        // Every check that was sent before the list differs too, and must not cause another list.
        if (nowMs >= record.resyncAfterMs) this.#requestFullList(watcher);
        break;
    }
  }

  receiveAll(watcher: NodeId, part: Extract<MonitorMessage, { kind: "watchAll" }>, nowMs: number): void {
    const record = this.#recordOf(watcher);
    const alive = part.serials.filter((serial) => this.#local.alive.has(serial));
    const dead = part.serials.filter((serial) => !this.#local.alive.has(serial));
    const all = record.receive(part.index, part.last, alive);
    this.#notifyExits(watcher, record, dead);
    if (all === undefined) return;
    for (const serial of [...record.serials]) if (!all.has(serial)) this.removeWatch(watcher, serial);
    // A process may have exited between two parts of the list. `addWatches` reports it.
    this.addWatches(watcher, [...all], nowMs);
  }

  /**
   * Requests the full watch list from a watcher that had declared this node down, which fired all its monitors. The watches
   * cannot simply be dropped: the rejoin may be reported late or twice, after the watcher has added new ones.
   */
  resync(watcher: NodeId): void {
    if (this.#watchers.has(watcher)) this.#requestFullList(watcher);
  }

  drop(watcher: NodeId): void {
    const record = this.#watchers.get(watcher);
    if (record === undefined) return;
    for (const serial of [...record.serials]) this.removeWatch(watcher, serial);
    this.#watchers.delete(watcher);
  }

  /** Asks all watchers to resync, because exits sent while this node was disconnected were lost. */
  reconnected(): void {
    for (const watcher of this.#watchers.keys()) this.#port.send(watcher, { kind: "watchResync" });
  }

  /**
   * Requests the full watch list from watchers that have been silent. A watcher with no watches left sends nothing, and its last
   * `unwatch` may have been lost.
   *
   * @returns true if any watches are stored
   */
  resyncSilentWatchers(nowMs: number): boolean {
    let isAnyHeld = false;
    for (const [watcher, record] of this.#watchers) {
      if (record.serials.size === 0) continue;
      isAnyHeld = true;
      if (nowMs < record.heardAtMs + WATCHER_SILENCE_MS) continue;
      record.heardAtMs = nowMs;
      this.#requestFullList(watcher);
    }
    return isAnyHeld;
  }

  #requestFullList(watcher: NodeId): void {
    const record = this.#recordOf(watcher);
    record.resyncAfterMs = this.#port.nowMs() + retryDelayMs(this.#port.roundTripMs(watcher), record.resyncs);
    record.resyncs += 1;
    this.repairs += 1;
    this.#port.send(watcher, { kind: "watchResync" });
  }

  #notifyExits(watcher: NodeId, record: WatcherRecord, serials: readonly number[]): void {
    if (serials.length > 0) this.#sendExits(watcher, record.recordExits(serials), serials);
  }

  #sendExits(watcher: NodeId, first: number, serials: readonly number[]): void {
    for (let start = 0; start < serials.length; start += EXITS_PER_MESSAGE) {
      const ends: ExitNotice[] = serials
        .slice(start, start + EXITS_PER_MESSAGE)
        .map((serial) => ({ serial, reason: this.#local.reasonOf(serial) }));
      this.#port.send(watcher, { kind: "exited", first: first + start, ends });
    }
  }

  #recordOf(watcher: NodeId): WatcherRecord {
    const known = this.#watchers.get(watcher);
    if (known !== undefined) return known;
    const record = new WatcherRecord({
      nowMs: this.#port.nowMs,
      roundTripMs: () => this.#port.roundTripMs(watcher),
    });
    this.#watchers.set(watcher, record);
    return record;
  }
}
