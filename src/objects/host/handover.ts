import { pause } from "../../kernel/clock.ts";
import { LimitExceededError, messageOf } from "../../kernel/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { Cluster } from "../cluster.ts";
import { HAND, type Question } from "../messages.ts";
import type { Placement } from "../placement.ts";
import { keyOfText } from "../shards.ts";
import type { ObjectRecord } from "../store.ts";
import type { StoreClient } from "../stores/client/store-client.ts";
import type { AnyDefinition } from "../types.ts";
import { ownCopy } from "./activation/record.ts";
import type { HandedRecords } from "./handed-states.ts";
import type { ObjectTable } from "./object-table.ts";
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

const LOST = "Objects in memory may not have reached the next node. If not, they begin anew.";

const NO_ROOM =
  "States of objects without a store were handed to this node, but exceed its limits.objectBytes. These objects begin anew.";

interface HandoverOptions {
  readonly cluster: Cluster;
  readonly settings: {
    readonly type: string;
    readonly definition: AnyDefinition;
    readonly store: StoreClient | undefined;
  };
  /** This host's. */
  readonly pid: Pid;
  readonly table: ObjectTable;
  readonly ownership: Ownership;
  readonly placement: Placement;
  /** Another node has had the shard until now. */
  onTaken(shard: number): void;
}

/** Sends the states that are in no store to the next owner of their shard, and receives them. */
export class Handover {
  readonly #options: HandoverOptions;
  /** States of shards that this node gives up, and is to have again at once. */
  readonly #staying = new Map<number, HandedRecords>();

  constructor(options: HandoverOptions) {
    this.#options = options;
  }

  /** All objects of the shard have stopped here. Never rejects. @param winner the node that has won a clash about the shard */
  async give(shard: number, records: HandedRecords, winner: Pid | undefined): Promise<void> {
    const { pid, placement, settings } = this.#options;
    // A clash that is still open ends with this node's name, and its other owner would never hear of it.
    const rival = winner ?? (settings.definition.strict === true ? undefined : placement.rivalOf(shard, pid));
    if (records.length > 0 || rival !== undefined) await this.#passOn(shard, records, rival);
  }

  /** This node no longer has the shard's name, and may ask for it again. */
  released(shard: number): void {
    const records = this.#staying.get(shard);
    this.#staying.delete(shard);
    if (records !== undefined) this.take(shard, records);
  }

  /** With the states comes the shard: else whoever gets that would begin anew. */
  take(shard: number, records: HandedRecords): void {
    const { cluster, onTaken, ownership, settings, table } = this.#options;
    const tell = (isOwned: boolean): void => {
      if (!isOwned) {
        void this.#passOn(shard, records);
        return;
      }
      // Another node has changed them in their store meanwhile: the next call reads them anew.
      if (settings.store !== undefined) table.reload(shard);
      onTaken(shard);
      let dropped = 0;
      for (const [text, record] of records) {
        if (!cluster.memory.fitsStoreless("handover", record.state.length)) {
          dropped += 1;
          continue;
        }
        const id = { type: settings.type, key: keyOfText(text), shard };
        table.take(id, ownCopy(record));
        if (record.alarmMs !== undefined) table.wake(id);
      }
      if (dropped > 0) cluster.logger.warn({ object: settings.type, objects: dropped }, NO_ROOM);
    };
    if (!ownership.want(shard, { isAwaited: () => true, tell })) tell(false);
  }

  /** Whoever was to get a shard may have left meanwhile. If it is this node's again, it takes it when it has given it up. */
  async #passOn(
    shard: number,
    records: HandedRecords,
    to = this.#options.placement.assignedTo(shard)?.pid,
  ): Promise<void> {
    const { cluster, ownership, pid, settings } = this.#options;
    if (to === pid && ownership.isClosing(shard))
      this.#staying.set(shard, [...(this.#staying.get(shard) ?? []), ...records]);
    if (to === undefined || to === pid) return;
    for (const part of partsOf(records, cluster.message.bytes / 2)) {
      const question: Question = [HAND, shard, part];
      try {
        await this.#send(to, question);
      } catch (error) {
        cluster.logger.warn({ object: settings.type, objects: part.length, error: messageOf(error) }, LOST);
      }
    }
  }

  /** An overloaded node refuses without having taken the states, so they are sent again until `callMs` is over. */
  async #send(to: Pid, question: Question): Promise<void> {
    const { cluster } = this.#options;
    for (let leftMs = cluster.callMs; ; leftMs -= RETRY_MS) {
      try {
        await cluster.call(to, question, { timeoutMs: leftMs });
        return;
      } catch (error) {
        const isOverload = error instanceof LimitExceededError && OVERLOAD_LIMITS.has(error.limit);
        if (!isOverload || leftMs <= RETRY_MS) throw error;
        await pause(cluster.clock, RETRY_MS);
      }
    }
  }
}

/** Not more bytes at once than a message may have. */
function* partsOf(records: HandedRecords, bytes: number): Iterable<HandedRecords> {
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
