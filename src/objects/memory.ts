import { ByteBudget } from "../kernel/byte-budget.ts";
import type { Cancel, Clock } from "../kernel/clock.ts";
import { LimitExceededError } from "../kernel/errors.ts";
import type { ObjectCounts } from "./counts.ts";
import { FULL, type HostReply } from "./messages.ts";

/** Thresholds, as fractions of `limits.objectBytes`. */
const SHARE = {
  /** Above this, idle objects are evicted. The remainder lets new objects start while the evicted ones stop. */
  evict: 7 / 8,
  /** Objects without a store cannot be evicted. New ones are refused first, so that existing ones can still grow. */
  storelessStart: 3 / 4,
  storelessGrowth: 7 / 8,
  /** A handed-over state is lost if it is refused, so this limit fits the states of two full nodes. */
  handover: 3 / 2,
  /** Limit for the replies and effects that wait for the saves of one object. */
  backlog: 1 / 16,
  /** Limit for the states that are being loaded from one store. */
  loads: 1 / 4,
} as const;

/** Each eviction runs an `onStop`, so one turn of the event loop looks at only this many objects. */
const EVICTIONS_PER_PASS = 128;
/** When a pass has found nothing to evict, the next one comes after this long. */
const RETRY_MS = 50;
/** Starts wait for room until the node has been full for this long. From then on they are refused. */
const MAX_START_WAIT_MS = 1_000;

/** An object with a store, as an entry of the LRU list. */
export interface Evictable {
  older: Evictable | undefined;
  newer: Evictable | undefined;
  /** Starts to stop the object if that loses nothing. @returns true if the object is stopping */
  evict(): boolean;
}

/** Counts the memory of all objects of a node against `limits.objectBytes`, and makes room by evicting idle ones. */
export class ObjectMemory {
  readonly #budget: ByteBudget;
  readonly #clock: Clock;
  readonly #counts: ObjectCounts;
  /**
   * Parts of the used bytes: held by objects without a store, released by pending saves, and held by evicted objects still
   * stopping.
   */
  storelessBytes = 0;
  unsavedBytes = 0;
  evictedBytes = 0;
  #oldest: Evictable | undefined;
  #newest: Evictable | undefined;
  #waitingStarts: ((hasRoom: boolean) => void)[] = [];
  readonly #paused = new Set<() => void>();
  /** Cancels the `MAX_START_WAIT_MS` timer. Set from the first start that has to wait until there is room again. */
  #cancelStartTimeout: Cancel | undefined;
  #refusesStarts = false;
  #isPassDue = false;
  #cancelRetry: Cancel | undefined;

  constructor(allowed: number, clock: Clock, counts: ObjectCounts) {
    this.#budget = new ByteBudget("objectBytes", allowed);
    this.#clock = clock;
    this.#counts = counts;
  }

  get used(): number {
    return this.#budget.used;
  }

  get isFull(): boolean {
    return this.#effectiveBytes > this.#budget.allowed;
  }

  /** True if calls that could add unsaved changes must wait until saves have released memory. */
  get pausesCalls(): boolean {
    return this.unsavedBytes > 0 && this.isFull;
  }

  get refusal(): HostReply {
    return [FULL, this.#budget.limit, this.#budget.allowed];
  }

  share(use: keyof typeof SHARE): number {
    return this.#budget.allowed * SHARE[use];
  }

  fitsStoreless(use: "storelessStart" | "storelessGrowth" | "handover", bytes: number): boolean {
    return this.storelessBytes + bytes <= this.share(use);
  }

  /** @throws LimitExceededError */
  checkGrowth(bytes: number): void {
    if (this.fitsStoreless("storelessGrowth", bytes)) return;
    const what = "The state cannot grow, because objects without a store take too much memory on this node";
    throw new LimitExceededError(this.#budget.limit, this.#budget.allowed, what);
  }

  /** @param bytes negative to release them */
  add(bytes: number): void {
    this.#budget.take(bytes);
    if (this.#mustEvict || this.#cancelStartTimeout !== undefined || this.#paused.size > 0) this.#passSoon();
  }

  /** Waits for memory to start an object with a store. Resolves to false if the start must be refused. */
  waitForRoom(): Promise<boolean> {
    if (this.#refusesStarts) return Promise.resolve(false);
    this.#cancelStartTimeout ??= this.#clock.after(MAX_START_WAIT_MS, () => {
      this.#refusesStarts = true;
      this.#resolveStarts(!this.isFull);
    });
    return new Promise((resolve) => this.#waitingStarts.push(resolve));
  }

  /** Calls `resume` once, when `pausesCalls` becomes false. */
  pause(resume: () => void): void {
    this.#paused.add(resume);
  }

  unpause(resume: () => void): void {
    this.#paused.delete(resume);
  }

  markUsed(entry: Evictable): void {
    if (this.#newest === entry) return;
    this.removeFromLru(entry);
    entry.older = this.#newest;
    if (this.#newest === undefined) this.#oldest = entry;
    else this.#newest.newer = entry;
    this.#newest = entry;
  }

  removeFromLru(entry: Evictable): void {
    const { newer, older } = entry;
    if (older !== undefined) older.newer = newer;
    else if (this.#oldest === entry) this.#oldest = newer;
    if (newer !== undefined) newer.older = older;
    else if (this.#newest === entry) this.#newest = older;
    entry.older = undefined;
    entry.newer = undefined;
  }

  /** Used bytes, without those by which handed-over states exceed their share. These must not crowd out objects with a store. */
  get #effectiveBytes(): number {
    return this.#budget.used - Math.max(0, this.storelessBytes - this.share("storelessStart"));
  }

  get #mustEvict(): boolean {
    return this.#effectiveBytes - this.evictedBytes > this.share("evict") && this.#oldest !== undefined;
  }

  #passSoon(): void {
    if (this.#isPassDue) return;
    this.#isPassDue = true;
    this.#clock.endOfTurn(() => {
      this.#isPassDue = false;
      this.#pass();
    });
  }

  #pass(): void {
    this.#evict();
    // An object that pauses again is appended to the set, but `pausesCalls` then ends the loop.
    for (const resume of this.#paused) {
      if (this.pausesCalls) break;
      this.#paused.delete(resume);
      resume();
    }
    if (this.isFull) return;
    this.#cancelStartTimeout?.();
    this.#cancelStartTimeout = undefined;
    this.#refusesStarts = false;
    this.#resolveStarts(true);
  }

  #evict(): void {
    const last = this.#newest;
    for (let scanned = 0; scanned < EVICTIONS_PER_PASS && this.#mustEvict; scanned += 1) {
      const entry = this.#oldest as Evictable;
      if (entry.evict()) this.#counts.evictions += 1;
      // The object is busy, which counts as a use.
      else this.markUsed(entry);
      if (entry === last) break;
    }
    if (!this.#mustEvict) return;
    this.#cancelRetry ??= this.#clock.after(RETRY_MS, () => {
      this.#cancelRetry = undefined;
      this.#pass();
    });
  }

  #resolveStarts(hasRoom: boolean): void {
    for (const notify of this.#waitingStarts.splice(0)) notify(hasRoom);
  }
}
