import { getOrCreate } from "../../../../kernel/collections/get-or-create.ts";
import { BusClosedError, LimitExceededError, messageOf } from "../../../../kernel/errors/errors.ts";
import { nodeOfPid, type Pid } from "../../../../kernel/ids.ts";
import { sumOf } from "../../../../kernel/telemetry/gauges.ts";
import { MAX_TIMER_MS, monotonicNow, pause } from "../../../../kernel/time/clock.ts";
import { fetchLargeState, pieceBytesOf, serveLargeState } from "../../../../node/messaging/large-state.ts";
import { isLostCall } from "../../../../runtime/calls/lost-calls.ts";
import type { Cluster } from "../../cluster.ts";
import { HANDOVER, type HandoverFields, type HostRequest, LARGE_HANDOVER } from "../../messages.ts";
import type { Placement } from "../../placement.ts";
import { keyOfText } from "../../shards.ts";
import type { Key, ObjectRecord } from "../../store.ts";
import { asViewed, isViewed, ownCopy } from "../activation/record.ts";
import { ownerKeyOf } from "../activation/remnant.ts";
import type { HostSettings } from "../host-settings.ts";
import type { ObjectTable } from "../object-table.ts";
import type { HandoverRecords } from "./handover-states.ts";
import type { HostMembership } from "./membership.ts";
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

/** How states are sent. By default, they go to the host that their shard is assigned to. */
interface Route {
  /** The host that won a clash over the shard. */
  readonly winner?: Pid | undefined;
  /** True if they have arrived in another shard. Their receiver then keeps them, or two hosts that disagree would never stop. */
  readonly isRegrouped?: true;
}

interface HandoverOptions {
  readonly cluster: Cluster;
  readonly settings: Pick<HostSettings, "definition" | "store" | "type">;
  /** The pid of this host. */
  readonly pid: Pid;
  readonly table: ObjectTable;
  readonly ownership: Ownership;
  readonly placement: Placement;
  readonly membership: Pick<HostMembership, "announceTransit" | "joining">;
  /** Returns the shard in which this host looks for a key that it has got in the shard `found`. */
  shardOf(key: Key, found: number): number;
  /** Called when this node has taken over a shard from another node. */
  onTaken(shard: number): void;
  /** True if this host may serve the shard for any time to come, also if a move for balance has begun. */
  mayStay(shard: number): boolean;
}

/**
 * Sends the states of objects without a store to the next owner of their shard, and receives such states. A host announces the
 * states that it has without their shard's name. Otherwise:
 *
 * 1. It confirms the states, and the previous owner releases the name.
 * 2. A host that has just joined gets the name, and starts the objects from their initial state.
 *
 * The announcement may be slower than the release. So of two hosts that do not know each other yet, the new one waits for `joining`
 * before it takes a shard or confirms states. A host that knows the shard to be another's confirms them only after passing them on.
 */
export class Handover {
  readonly #options: HandoverOptions;
  /** States of shards that this node is releasing but that are already assigned to it again. */
  readonly #retained = new Map<number, { records: HandoverRecords; endTransit(): void }[]>();
  /** The shards with states that this host looks for in other shards. The host that has sent them has another `together`. */
  readonly #withStrays = new Set<number>();
  /** Number of states that are on their way to another host. */
  #unconfirmed = 0;
  /** The size of the large states that this host is fetching. */
  #fetchingBytes = 0;

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** Hands over a shard whose objects have all stopped. Never rejects. @param winner the host that won a clash over the shard */
  async handOver(shard: number, records: HandoverRecords, winner: Pid | undefined): Promise<void> {
    const { pid, placement, settings } = this.#options;
    // Releasing the shard's name ends an unresolved clash, so the other owner would never learn of it unless notified here.
    const otherHost =
      winner ?? (settings.definition.strict === true ? undefined : placement.otherOwnerOf(shard, pid));
    if (records.length > 0 || otherHost !== undefined)
      await this.#forward(shard, records, { winner: otherHost });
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
    const retained = this.#retained.get(shard) ?? [];
    this.#retained.delete(shard);
    for (const { endTransit, records } of retained) {
      void this.#receive(shard, records);
      endTransit();
    }
  }

  /** Called when a host has come or gone, so that those that remain may now agree on `together`. */
  regroupStrays(): void {
    const { membership, table } = this.#options;
    const shards = [...this.#withStrays];
    this.#withStrays.clear();
    for (const shard of shards) {
      const isStray = (text: string, record: ObjectRecord) => this.#shardOf(text, record, shard) !== shard;
      const strays = table.handed.takeShard(shard, isStray);
      if (strays.length > 0) void this.#regroup(shard, strays).finally(membership.announceTransit(shard));
    }
  }

  /** Resolves when the sender may release the shard. */
  async accept({ isRegrouped, large, records, shard }: HandoverFields): Promise<void> {
    const { cluster, membership, settings } = this.#options;
    const receive = (whole: HandoverRecords) =>
      isRegrouped === true || whole.length === 0 ? this.#receive(shard, whole) : this.#regroup(shard, whole);
    if (large === undefined) await receive(records);
    else if (cluster.memory.admitsHandover(this.#fetchingBytes + large.bytes)) {
      this.#fetchingBytes += large.bytes;
      await fetchLargeState(cluster.core, large, cluster)
        .finally(() => (this.#fetchingBytes -= large.bytes))
        .then((state) => receive(withState(records, state)))
        .finally(membership.announceTransit(shard));
    } else cluster.log.warn({ object: settings.type, objects: 1 }, NO_ROOM);
    await membership.joining;
  }

  /** Takes each state to the shard in which this host looks for it. That is another one if a deploy has changed `together`. */
  #regroup(found: number, records: HandoverRecords): Promise<unknown> {
    const byShard = new Map<number, HandoverRecords[number][]>();
    for (const [text, record] of records)
      getOrCreate(byShard, this.#shardOf(text, record, found), () => []).push([text, record]);
    return Promise.all(
      Array.from(byShard, ([shard, part]) =>
        shard === found ? this.#receive(shard, part) : this.#forward(shard, part, { isRegrouped: true }),
      ),
    );
  }

  #shardOf(text: string, record: ObjectRecord, found: number): number {
    return this.#options.shardOf(ownerKeyOf(text, record), found);
  }

  /** Acquires the shard of handed-over states, or else passes them on. @returns a promise if it passes them on at once */
  #receive(shard: number, records: HandoverRecords): Promise<unknown> | undefined {
    const { cluster, membership, onTaken, ownership, settings, table } = this.#options;
    const endTransit = records.length > 0 ? membership.announceTransit(shard) : undefined;
    let forwarded: Promise<unknown> | undefined;
    const notify = (isOwned: boolean): void => {
      // If this host cannot get a shard that is assigned to it, no other host would take the states.
      if (!isOwned && (ownership.isClosing(shard) || !ownership.assigned.has(shard))) {
        forwarded = this.#forward(shard, records).then(endTransit);
        return;
      }
      endTransit?.();
      if (!isOwned) return;
      // Another node may have changed the objects in the store, so the next call must reload them.
      if (settings.store !== undefined) table.reload(shard);
      onTaken(shard);
      let dropped = 0;
      for (const [text, record] of records) {
        if (!cluster.memory.admitsHandover(record.state.length)) {
          dropped += 1;
          continue;
        }
        const id = { type: settings.type, key: keyOfText(text), shard };
        table.receiveState(id, isViewed(record) ? asViewed(ownCopy(record)) : ownCopy(record));
        if (this.#shardOf(text, record, shard) !== shard) this.#withStrays.add(shard);
        else if (record.alarmMs !== undefined) table.wake(id);
      }
      if (dropped > 0) cluster.log.warn({ object: settings.type, objects: dropped }, NO_ROOM);
    };
    // At the next owner, the states of a split's loser would wait as long as the move, and then replace newer ones.
    if (this.#options.mayStay(shard)) notify(true);
    else if (!ownership.acquire(shard, { isAwaited: () => true, notify })) notify(false);
    return forwarded;
  }

  /** Sends states to the next owner, which may change meanwhile. Never rejects. */
  async #forward(shard: number, records: HandoverRecords, route: Route = {}): Promise<void> {
    const { cluster, settings } = this.#options;
    const { message, outbox } = cluster.core;
    this.#unconfirmed += records.length;
    for (const part of batchesOf(records, Math.min(message.bytes, outbox.maxBodyBytes) / 2)) {
      try {
        await this.#send(shard, part, route);
      } catch (error) {
        // `reportUnsent` counts these states in one warning.
        if (error instanceof BusClosedError && cluster.core.drainDeadline.isSet) return;
        cluster.log.warn({ object: settings.type, objects: part.length, error: messageOf(error) }, LOST);
      }
      this.#unconfirmed -= part.length;
    }
  }

  /** Each attempt goes to the host that the shard is assigned to by then. This host keeps the states until it has released the shard. */
  async #send(shard: number, records: HandoverRecords, route: Route): Promise<void> {
    const { cluster, membership, ownership, pid, placement } = this.#options;
    const { clock, drainDeadline, limits, outbox } = cluster.core;
    // States queue behind each other, so only a receiver that is down ends the wait early. A drain has its own deadline.
    const moveMs = limits.callMs * ownership.moveScale + limits.drainMs;
    const timeoutMs = drainDeadline.isSet ? MAX_TIMER_MS : Math.min(moveMs, MAX_TIMER_MS);
    const endsAtMs = monotonicNow(clock) + timeoutMs;
    const nextOwner = (): Pid | undefined => route.winner ?? placement.assignedTo(shard)?.pid;
    for (let to = nextOwner(); to !== pid; to = nextOwner()) {
      if (to === undefined) return;
      try {
        return await this.#call(to, { shard, records, isRegrouped: route.isRegrouped === true }, timeoutMs);
      } catch (error) {
        if (error instanceof BusClosedError) throw error;
        await pause(clock, RETRY_MS);
        // Each attempt encodes the states, so let a full queue shrink first.
        const bytes = sumOf(records, ([, { state }]) => state.length);
        const isWanted = (): boolean => monotonicNow(clock) < endsAtMs && nextOwner() === to;
        await outbox.room.take(nodeOfPid(to), Math.min(bytes, pieceBytesOf(cluster.core)), isWanted);
        // A host that has left without confirming the states has not passed them on.
        const isReplaced = !placement.isHost(to) && (nextOwner() ?? to) !== to;
        if (!isReplaced && (!this.#mayResend(shard, error) || monotonicNow(clock) >= endsAtMs)) throw error;
      }
    }
    if (!ownership.isClosing(shard)) {
      if (ownership.assigned.has(shard)) return void this.#receive(shard, records);
      // This host is leaving, which the placement does not show yet. Once it has ended, it never will.
      await pause(clock, RETRY_MS);
      return nextOwner() === pid ? undefined : this.#send(shard, records, { ...route, winner: undefined });
    }
    const retained = this.#retained.get(shard) ?? [];
    this.#retained.set(shard, [...retained, { records, endTransit: membership.announceTransit(shard) }]);
  }

  /** A state that does not fit in a message travels in pieces, which the receiver fetches. */
  async #call(
    to: Pid,
    { isRegrouped = false, records, shard }: HandoverFields,
    timeoutMs: number,
  ): Promise<void> {
    const { cluster } = this.#options;
    try {
      await cluster.call(to, [HANDOVER, shard, records, isRegrouped] satisfies HostRequest, { timeoutMs });
    } catch (error) {
      const [[, record] = [], second] = records;
      if (!(error instanceof LimitExceededError && error.limit === "messageBytes") || !record || second)
        throw error;
      const { large, process } = serveLargeState(cluster.core, record.state, nodeOfPid(to));
      const request: HostRequest = [
        LARGE_HANDOVER,
        shard,
        withState(records, new Uint8Array()),
        large,
        isRegrouped,
      ];
      const options = { timeoutMs: MAX_TIMER_MS, signal: process.signal };
      await cluster.call(to, request, options).finally(() => process.exit());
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

function withState(records: HandoverRecords, state: Uint8Array): HandoverRecords {
  return records.map(([text, record]) => [text, { ...record, state }]);
}

/** Splits records into batches of at most `bytes`, so that each fits in a message. A larger record is alone in its batch. */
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
