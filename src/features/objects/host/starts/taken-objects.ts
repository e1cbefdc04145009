import { evictOldest } from "../../../../kernel/collections/evict-oldest.ts";
import { digestBytes } from "../../../../kernel/hash.ts";
import { pause } from "../../../../kernel/time/clock.ts";
import { textOfKey } from "../../shards.ts";
import type { ObjectId, StoreRequest } from "../../store.ts";
import { readStored } from "../../stores/client/replies.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import type { Ownership } from "../shards/ownership.ts";
import type { Backoff } from "./failed-starts.ts";

/** The other host may have died once it has saved nothing for this much longer than the lost work took. */
const QUIET_MS = 10_000;
/** How often waiting sends try again. */
const RETRY_MS = 1_000;
const MAX_TAKEN = 10_000;
const TAKEN = "A host that this node cannot reach is using the object. Check the network, and try again.";

/** In a split, a host leaves an object to the host that took it, while that one keeps saving. Otherwise no slow run is ever saved. */
export class TakenObjects {
  /** By key string. A call may take an object back once, because the other host may have ended long ago. */
  readonly #taken = new Map<string, { isTakenBack: boolean; readonly isRepeat: boolean }>();

  /** Keeps the object from starting until its stored record stays the same, or cannot be read. Never rejects. */
  async add(id: ObjectId, lostMs: number, client: StoreClient, ownership: Ownership, closing: AbortSignal) {
    const text = textOfKey(id.key);
    const entry = { isTakenBack: false, isRepeat: this.#taken.has(text) };
    evictOldest(this.#taken.set(text, entry), MAX_TAKEN);
    const isWanted = (): boolean => this.#taken.get(text) === entry && !closing.aborted;
    const read = async (request: StoreRequest) => client.store.read?.(id, request);
    for (let before: number | undefined; isWanted() && !entry.isTakenBack && ownership.owns(id.shard); ) {
      const result = await client.search(read, readStored, isWanted);
      const record = result !== undefined && "answer" in result ? result.answer : undefined;
      const digest = record === undefined ? 0 : digestBytes(record.state, record.alarmMs ?? 0);
      if (digest === before) break;
      before = digest;
      await pause(client.clock, Math.ceil(QUIET_MS + lostMs), closing);
    }
    if (this.#taken.get(text) === entry) this.#taken.delete(text);
  }

  /** Returns undefined if the object may start now. */
  admit(text: string, isCall: boolean): Backoff | undefined {
    const entry = this.#taken.get(text);
    if (isCall && entry?.isRepeat === false) entry.isTakenBack = true;
    if (entry === undefined || entry.isTakenBack) return undefined;
    return { cause: new Error(TAKEN), remainingMs: RETRY_MS, keepsSends: true };
  }

  clear(): void {
    this.#taken.clear();
  }
}
