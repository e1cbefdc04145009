import { type Clock, pause } from "../kernel/clock.ts";
import type { Pid } from "../kernel/ids.ts";
import { NEAR_MS } from "./alarm.ts";
import { askStore } from "./ask-store.ts";
import type { Key, ObjectStore } from "./store.ts";

/** Alarms of objects that do not run are looked for so often: sooner than one that is far gets near. */
const ALARMS_MS = 30_000;
const ALARMS_AT_ONCE = 1_000;
const LOOK_MS = 1_000;

/** What the search needs of the host whose shards it looks through. */
export interface AlarmSearchOwner {
  readonly clock: Clock;
  /** The shards that it should own. */
  readonly assigned: ReadonlySet<number>;
  ownerOf(shard: number): Pid | undefined;
  /** Starts these objects: their alarms ring by themselves. */
  wake(shard: number, keys: readonly Key[]): void;
  onSearchFailed(error: unknown): void;
}

/** When a shard was looked through, and who had it then. */
interface Seen {
  readonly atMs: number;
  readonly owner: Pid | undefined;
}

/** Finds the objects of one type that do not run, and whose alarm is due soon. */
export class AlarmSearch {
  readonly #owner: AlarmSearchOwner;
  readonly #type: string;
  readonly #store: ObjectStore;
  readonly #seen = new Map<number, Seen>();
  /** Shards whose alarms could not be read, in the order in which that was tried last. */
  readonly #failed = new Set<number>();

  constructor(owner: AlarmSearchOwner, type: string, store: ObjectStore) {
    this.#owner = owner;
    this.#type = type;
    this.#store = store;
  }

  /** Goes on until the signal aborts. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await pause(this.#owner.clock, LOOK_MS, signal);
      try {
        await this.#look(signal);
      } catch (error) {
        if (!signal.aborted) this.#owner.onSearchFailed(error);
      }
    }
  }

  /**
   * 1. After a network split two nodes own a shard, and each looked through it. 2. One of them sets an alarm, and gives way to the
   * other.
   */
  lookAgain(shard: number): void {
    this.#seen.delete(shard);
  }

  /**
   * Ends at the first shard that fails: a store that is away is asked once per look. Such shards come last the next time, so that one
   * that is damaged keeps no others from being looked through.
   *
   * @throws what the store throws; Error when it does not answer
   */
  async #look(signal: AbortSignal): Promise<void> {
    const { assigned } = this.#owner;
    for (const shards of [this.#seen, this.#failed])
      for (const shard of shards.keys()) if (!assigned.has(shard)) shards.delete(shard);
    const others = [...assigned].filter((shard) => !this.#failed.has(shard));
    let now = this.#owner.clock.now();
    for (const shard of [...others, ...this.#failed]) {
      const { monotonicMs, wallMs } = now;
      const seen = this.#seen.get(shard);
      const owner = this.#owner.ownerOf(shard);
      // Who had it until now may have set others.
      const isFresh = seen !== undefined && seen.owner === owner && monotonicMs - seen.atMs < ALARMS_MS;
      if (isFresh) continue;
      if (signal.aborted) return;
      // Before the store is asked: what is set meanwhile it may not tell.
      this.#seen.set(shard, { atMs: monotonicMs, owner });
      this.#failed.delete(shard);
      const asked = await askStore(this.#owner.clock, async () => {
        const due = await this.#store.due(this.#type, shard, wallMs + NEAR_MS, ALARMS_AT_ONCE);
        return due.map(({ key }) => key);
      });
      if ("failure" in asked) {
        this.#seen.delete(shard);
        this.#failed.add(shard);
        throw asked.failure;
      }
      now = this.#owner.clock.now();
      const keys = asked.answer;
      if (keys.length > 0) this.#owner.wake(shard, keys);
      if (keys.length >= ALARMS_AT_ONCE) this.#seen.delete(shard);
    }
  }
}
