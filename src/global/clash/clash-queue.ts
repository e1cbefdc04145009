import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import type { EntryRef } from "../table/name-entry.ts";

/** The lanes share this many decisions in progress. With many more, replies come so late that the requests are repeated. */
const SHARED_DECISIONS = 1_024;
const MIN_DECISIONS_PER_LANE = 16;

/** The clashes between one set of nodes. */
interface Lane {
  readonly key: string;
  /** Names that wait for their decision to begin, oldest first. */
  readonly queued: HashTable<string, true>;
  deciding: number;
}

/** Limits the clashes that are decided at once. Each set of nodes has its own lane, so an unreachable node delays only its clashes. */
export class ClashQueue {
  readonly #lanes = new Map<string, Lane>();
  readonly #laneByName = new HashTable<string, Lane>();
  /** Lanes that may have room for a queued name. */
  readonly #freed = new Set<Lane>();

  /** The number of names that are queued or being decided. */
  get size(): number {
    return this.#laneByName.size;
  }

  /** Returns true if the name's decision may begin now. Otherwise the name is queued. */
  admit(name: string, contenders: readonly EntryRef[]): boolean {
    const key = contenders
      .map(({ owner }) => owner)
      .sort()
      .join(" ");
    if (this.#laneByName.get(name)?.key === key) return false;
    this.remove(name);
    const lane = getOrCreate(this.#lanes, key, (): Lane => ({ key, queued: new HashTable(), deciding: 0 }));
    this.#laneByName.set(name, lane);
    const hasRoom = this.#hasRoom(lane);
    if (hasRoom) lane.deciding += 1;
    else lane.queued.set(name, true);
    return hasRoom;
  }

  remove(name: string): void {
    const lane = this.#laneByName.get(name);
    if (lane === undefined) return;
    this.#laneByName.delete(name);
    if (!lane.queued.delete(name)) lane.deciding -= 1;
    if (lane.queued.size > 0) this.#freed.add(lane);
    else if (lane.deciding === 0) this.#lanes.delete(lane.key);
  }

  /** Removes and returns a queued name whose lane has room. */
  takeNext(): string | undefined {
    for (const lane of this.#freed) {
      const name = lane.queued.firstKey();
      if (name !== undefined && this.#hasRoom(lane)) {
        this.remove(name);
        return name;
      }
      this.#freed.delete(lane);
    }
    return undefined;
  }

  #hasRoom({ deciding }: Lane): boolean {
    return deciding < Math.max(MIN_DECISIONS_PER_LANE, SHARED_DECISIONS / this.#lanes.size);
  }
}
