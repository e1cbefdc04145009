import {
  BusClosedError,
  LimitExceededError,
  messageOf,
  TimeoutError,
} from "../../../../kernel/errors/errors.ts";
import { nodeOfPid, type Pid } from "../../../../kernel/ids.ts";
import { MAX_TIMER_MS, monotonicNow, pause } from "../../../../kernel/time/clock.ts";
import { isLostCall } from "../../../../runtime/calls/lost-calls.ts";
import type { Cluster } from "../../cluster.ts";
import { HANDOVER, type HostRequest } from "../../messages.ts";
import type { Placement } from "../../placement.ts";
import { keyOfText } from "../../shards.ts";
import type { ObjectRecord } from "../../store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import type { AnyDefinition } from "../../types.ts";
import { asViewed, isViewed, ownCopy } from "../activation/record.ts";
import type { ObjectTable } from "../object-table.ts";
import type { HandoverRecords } from "./handover-states.ts";
import type { Ownership } from "./ownership.ts";

const RETRY_MS = 100;
const OVERLOAD_LIMITS: ReadonlySet<string> = new Set([
  "mailbox",
  "mailboxBytes",
  "inboundBytes",
  "outboundBytes",
  "pendingCalls",
  "pendingBytes",
]);

const LOST =
  "Objects in memory may not have reached the next node. If not, they restart from their initial state.";

const UNSENT =
  "The drain ended before all objects without a store were handed over. Those that did not arrive restart from their initial state. Raise limits.drainMs, or use a store.";

const NO_ROOM =
  "States of objects without a store were handed to this node, but exceed its limits.objectBytes. These objects restart from their initial state.";

interface HandoverOptions {
  readonly cluster: Cluster;
  readonly settings: {
    readonly type: string;
    readonly definition: AnyDefinition;
    readonly store: StoreClient | undefined;
  };
  /** The pid of this host. */
  readonly pid: Pid;
  readonly table: ObjectTable;
  readonly ownership: Ownership;
  readonly placement: Placement;
  /** Called when this node has taken over a shard from another node. */
  onTaken(shard: number): void;
  /** Keeps other hosts from taking the shard, until the returned function is called. */
  announceTransit(shard: number): () => void;
}

/**
 * Sends the states of objects without a store to the next owner of their shard, and receives such states. A host announces the
 * states that it has without their shard's name. Otherwise:
 *
 * 1. It confirms the states, and the previous owner releases the name.
 * 2. A host that has just joined gets the name, and starts the objects from their initial state.
 */
export class Handover {
  readonly #options: HandoverOptions;
  /** States of shards that this node is releasing but that are already assigned to it again. */
  readonly #retained = new Map<number, { records: HandoverRecords; endTransit(): void }>();
  /** Number of states that are on their way to another host. */
  #unconfirmed = 0;

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** Hands over a shard whose objects have all stopped. Never rejects. @param winner the host that won a clash over the shard */
  async handOver(shard: number, records: HandoverRecords, winner: Pid | undefined): Promise<void> {
    const { pid, placement, settings } = this.#options;
    // Releasing the shard's name ends an unresolved clash, so the other owner would never learn of it unless notified here.
    const otherHost =
      winner ?? (settings.definition.strict === true ? undefined : placement.otherOwnerOf(shard, pid));
    if (records.length > 0 || otherHost !== undefined) await this.#forward(shard, records, otherHost);
  }

  /** Called when the host has exited. Warns if a drain has left states behind. */
  reportUnsent(): void {
    const { cluster, settings, table } = this.#options;
    if (!cluster.core.drainDeadline.isSet || settings.store !== undefined) return;
    const objects = table.size + table.handed.size + this.#unconfirmed;
    if (objects > 0) cluster.log.warn({ object: settings.type, objects }, UNSENT);
  }

  /** Called when this node has released the shard's name, and may register it again. */
  released(shard: number): void {
    const retained = this.#retained.get(shard);
    this.#retained.delete(shard);
    if (retained === undefined) return;
    this.receive(shard, retained.records);
    retained.endTransit();
  }

  /** Receives handed-over states, and acquires their shard. Otherwise the shard's next owner would start without them. */
  receive(shard: number, records: HandoverRecords): void {
    const { cluster, onTaken, ownership, settings, table } = this.#options;
    const endTransit = records.length > 0 ? this.#options.announceTransit(shard) : undefined;
    const notify = (isOwned: boolean): void => {
      if (!isOwned) {
        void this.#forward(shard, records).then(endTransit);
        return;
      }
      endTransit?.();
      // Another node may have changed the objects in the store, so the next call must reload them.
      if (settings.store !== undefined) table.reload(shard);
      onTaken(shard);
      let dropped = 0;
      for (const [text, record] of records) {
        if (!cluster.memory.fitsStoreless("handover", record.state.length)) {
          dropped += 1;
          continue;
        }
        const id = { type: settings.type, key: keyOfText(text), shard };
        table.receiveState(id, isViewed(record) ? asViewed(ownCopy(record)) : ownCopy(record));
        if (record.alarmMs !== undefined) table.wake(id);
      }
      if (dropped > 0) cluster.log.warn({ object: settings.type, objects: dropped }, NO_ROOM);
    };
    if (!ownership.acquire(shard, { isAwaited: () => true, notify })) notify(false);
  }

  /** Sends states to the next owner. If the shard is assigned to this node again, keeps them until it has been released. */
  async #forward(
    shard: number,
    records: HandoverRecords,
    to = this.#options.placement.assignedTo(shard)?.pid,
  ): Promise<void> {
    const { cluster, ownership, pid, settings } = this.#options;
    if (to === pid && ownership.isClosing(shard)) {
      const retained = this.#retained.get(shard) ?? {
        records: [],
        endTransit: this.#options.announceTransit(shard),
      };
      this.#retained.set(shard, { ...retained, records: [...retained.records, ...records] });
    }
    if (to === undefined || to === pid) return;
    this.#unconfirmed += records.length;
    for (const part of batchesOf(records, cluster.core.message.bytes / 2)) {
      try {
        await this.#send(to, shard, part);
      } catch (error) {
        // `reportUnsent` counts these states in one warning.
        if (error instanceof BusClosedError && cluster.core.drainDeadline.isSet) return;
        cluster.log.warn({ object: settings.type, objects: part.length, error: messageOf(error) }, LOST);
      }
      this.#unconfirmed -= part.length;
    }
  }

  /** States queue behind each other, so `callMs` counts from when the receiver last read from that queue. */
  async #send(to: Pid, shard: number, records: HandoverRecords): Promise<void> {
    const { cluster, ownership } = this.#options;
    const { clock, drainDeadline, limits, outbox } = cluster.core;
    const question: HostRequest = [HANDOVER, shard, records];
    const beganAtMs = monotonicNow(clock);
    const callMs = limits.callMs * ownership.moveScale;
    // Other traffic can keep the queue busy for ever. A drain has its own deadline.
    const timeoutMs = Math.min(callMs + (drainDeadline.isSet ? MAX_TIMER_MS : limits.drainMs), MAX_TIMER_MS);
    const leftMs = (): number => {
      const queuedMs = Math.max(0, outbox.flow.advancedAtMs(nodeOfPid(to)) - beganAtMs);
      return Math.floor(beganAtMs - monotonicNow(clock) + Math.min(queuedMs + callMs, timeoutMs));
    };
    const timeout = new AbortController();
    const check = (): void => {
      if (leftMs() > 0) cancel = clock.after(leftMs(), check);
      else timeout.abort(new TimeoutError(`The handover to ${to}`, callMs));
    };
    let cancel = clock.after(leftMs(), check);
    try {
      for (;;) {
        try {
          await cluster.call(to, question, { timeoutMs, signal: timeout.signal });
          return;
        } catch (error) {
          if (!this.#mayResend(shard, error) || leftMs() <= RETRY_MS) throw error;
          // Each attempt encodes the states, so let a full queue shrink first, as long as the receiver reads from it.
          do await pause(clock, RETRY_MS);
          while (outbox.flow.bytes > limits.outboundBytes / 2 && leftMs() > callMs / 2);
        }
      }
    } finally {
      cancel();
    }
  }

  /**
   * An overloaded node has not taken the states. After a lost call it may have. A second copy then only replaces the first, unless
   * `merge` would combine them, or the objects can already run elsewhere.
   */
  #mayResend(shard: number, error: unknown): boolean {
    if (error instanceof LimitExceededError) return OVERLOAD_LIMITS.has(error.limit);
    const { ownership, pid, placement, settings } = this.#options;
    if (!isLostCall(error) || settings.definition.merge !== undefined) return false;
    return ownership.owns(shard) && placement.otherOwnerOf(shard, pid) === undefined;
  }
}

/** Splits records into batches of at most `bytes`, so that each fits in a message. */
function* batchesOf(records: HandoverRecords, bytes: number): Iterable<HandoverRecords> {
  let part: (readonly [string, ObjectRecord])[] = [];
  let size = 0;
  for (const entry of records) {
    const entryBytes = entry[0].length * 3 + entry[1].state.length + 100;
    if (part.length > 0 && size + entryBytes > bytes) {
      yield part;
      part = [];
      size = 0;
    }
    part.push(entry);
    size += entryBytes;
  }
  if (part.length > 0 || records.length === 0) yield part;
}
