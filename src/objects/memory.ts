import type { ByteBudget } from "../kernel/byte-budget.ts";
import { type Cancel, type Clock, monotonicNow } from "../kernel/clock.ts";
import type { Gauges } from "../kernel/gauges.ts";
import type { ObjectCounts } from "./counts.ts";
import { type LruEntry, LruList } from "./lru-list.ts";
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
} as const;

/** Thresholds at which work only waits, as fractions of the option's value. They do not grow with a default. */
const FIXED_SHARE = {
  /** Limit for the replies and effects that wait for the saves of one object. */
  backlog: 1 / 16,
  /** Limit for the states that are being loaded from one store. */
  loads: 1 / 4,
  /** How much a full node may grow while an `onStop` is stuck in a call. */
  loan: 1 / 4,
  /** The same for starts that other objects wait for. A backlog of new callers cannot use it up. */
  nestedLoan: 1 / 2,
} as const;

/** Each eviction runs an `onStop`, so one turn of the event loop looks at only this many objects. */
const EVICTIONS_PER_PASS = 128;
/** While objects have to be evicted or starts are waiting, a pass comes at least this often. */
const RETRY_MS = 50;
/** After this long, a wait may be one for a start that has no room. */
export const STUCK_MS = 250;

/** An object with a store. */
export interface Evictable extends LruEntry<Evictable> {
  /** True if the object's process holds a name or is in a group. It loses those when it stops, and nothing starts it again. */
  readonly hasEntries: boolean;
  /** Starts to stop the object if it is idle. @returns true if the object is stopping */
  evict(): boolean;
}

/** The start of an object with a store. */
export interface ObjectStart {
  isAwaited(): boolean;
  /**
   * True if the start may use the memory of objects that are stopping. Their `onStop` may be waiting for this very start, and they
   * hold their memory until it returns.
   */
  mayBorrow(): boolean;
  /** True if another object waits for the start. */
  isNested(): boolean;
  /** True if a caller is about to be refused. */
  isUrgent(): boolean;
}

interface WaitingStart {
  readonly start: ObjectStart;
  readonly resolve: (hasRoom: boolean) => void;
}

/** Counts the memory of all objects of a node against `limits.objectBytes`, and makes room by evicting idle ones. */
export class ObjectMemory {
  readonly #budget: ByteBudget;
  readonly #clock: Clock;
  readonly #counts: ObjectCounts;
  /** Parts of the used bytes: held by objects without a store, released by pending saves, and held by stopping objects with a store. */
  storelessBytes = 0;
  unsavedBytes = 0;
  stoppingBytes = 0;
  readonly #recent = new LruList<Evictable>();
  /** Objects that were due for eviction, but have names or groups. They go last. */
  readonly #spared = new LruList<Evictable>();
  /** Stopping objects whose `onStop` waits for a call, and since when. Oldest first. */
  readonly #waitingStops = new Map<Evictable, number>();
  /** The used bytes at the first loan since the node was last within its limit. A burst may have taken it far beyond that. */
  #loanBaseBytes: number | undefined;
  #hasUrgentStart = false;
  #waitingStarts: WaitingStart[] = [];
  readonly #paused = new Set<() => void>();
  #isPassDue = false;
  #cancelRetry: Cancel | undefined;

  constructor(budget: ByteBudget, clock: Clock, counts: ObjectCounts) {
    this.#budget = budget;
    budget.evictableBytes = () => this.#recent.bytes + this.#spared.bytes;
    this.#clock = clock;
    this.#counts = counts;
  }

  get used(): number {
    return this.#budget.used;
  }

  /** True if calls that could add unsaved changes must wait until saves have released memory. */
  get pausesCalls(): boolean {
    return this.unsavedBytes > 0 && this.#exceeds(0, 1);
  }

  get refusal(): HostReply {
    return [FULL, this.#budget.limit, this.#budget.bytes];
  }

  share(use: keyof typeof FIXED_SHARE): number {
    return this.#budget.bytes * FIXED_SHARE[use];
  }

  fitsStoreless(use: "storelessStart" | "storelessGrowth" | "handover", bytes: number): boolean {
    const budget = this.#budget;
    const neededBytes = (this.storelessBytes + bytes) / SHARE[use];
    return neededBytes <= budget.guaranteed || neededBytes <= budget.allowedAt(budget.used + bytes);
  }

  /** @throws LimitExceededError */
  checkGrowth(bytes: number): void {
    if (this.fitsStoreless("storelessGrowth", bytes)) return;
    throw this.#budget.error(
      "The state cannot grow, because objects without a store take too much memory on this node",
    );
  }

  /** @param bytes negative to release them */
  add(bytes: number): void {
    this.#budget.take(bytes);
    if (this.#loanBaseBytes !== undefined && !this.#exceeds(0, 1)) this.#loanBaseBytes = undefined;
    if (this.#waitingStarts.length > 0 || this.#paused.size > 0 || this.#mustEvict) this.#passSoon();
    else if (this.#hasGrown) this.#retryLater();
  }

  hasRoomFor(start: ObjectStart): boolean {
    if (!this.#exceeds(0, 1)) return true;
    return !this.#exceeds(this.stoppingBytes, 1) && (start.mayBorrow() || this.#grantsLoan(start));
  }

  /** Records whether the `onStop` of an object waits for a call. */
  markWaiting(entry: Evictable, isWaiting: boolean): void {
    if (isWaiting) this.#waitingStops.set(entry, monotonicNow(this.#clock));
    else this.#waitingStops.delete(entry);
  }

  /** Resolves to true when there is room for the start, and to false once it is no longer awaited. */
  waitForRoom(start: ObjectStart): Promise<boolean> {
    this.#passSoon();
    return new Promise((resolve) => this.#waitingStarts.push({ start, resolve }));
  }

  /** Calls `resume` once, when `pausesCalls` becomes false. */
  pause(resume: () => void): void {
    this.#paused.add(resume);
  }

  unpause(resume: () => void): void {
    this.#paused.delete(resume);
  }

  markUsed(entry: Evictable): void {
    this.#recent.push(entry);
  }

  readGauges(gauges: Gauges): void {
    const { stoppingBytes, storelessBytes, unsavedBytes, used } = this;
    gauges.releases({ objectBytes: used, stoppingBytes, storelessBytes, unsavedBytes });
    gauges.releases({ waitingStops: this.#waitingStops.size });
    for (const list of [this.#recent, this.#spared]) {
      gauges.counts({ evictableBytes: list.bytes });
      for (let entry = list.oldest; entry !== undefined; entry = entry.newer)
        gauges.holds({ evictableBytes: entry.bytes });
      gauges.releases({ evictableBytes: list.bytes });
    }
  }

  /** True if the used bytes, less `exceptBytes`, are above a share of the limit. */
  #exceeds(exceptBytes: number, share: number): boolean {
    const budget = this.#budget;
    const usedBytes = budget.used - exceptBytes;
    if (usedBytes <= budget.guaranteed * share) return false;
    const { allowed } = budget;
    // Handed-over states may exceed their share, but must not crowd out objects with a store.
    return usedBytes - Math.max(0, this.storelessBytes - allowed * SHARE.storelessStart) > allowed * share;
  }

  /**
   * A call of `onStop` may be queued behind work that began earlier. Nothing identifies the starts that such work needs, so while an
   * `onStop` is stuck in a call, any start may have a limited amount of memory.
   */
  #grantsLoan(start: ObjectStart): boolean {
    const [sinceMs] = this.#waitingStops.values();
    if (sinceMs === undefined || monotonicNow(this.#clock) - sinceMs < STUCK_MS) return false;
    this.#loanBaseBytes ??= this.used;
    return this.used - this.#loanBaseBytes < this.share(start.isNested() ? "nestedLoan" : "loan");
  }

  get #mustEvict(): boolean {
    return (
      this.#exceeds(this.stoppingBytes, SHARE.evict) &&
      (this.#recent.oldest ?? this.#spared.oldest) !== undefined
    );
  }

  /** True if evicting all other objects would not be enough, or if they stay busy and a call would fail for it. */
  get #mustEvictSpared(): boolean {
    if (this.#exceeds(this.stoppingBytes + this.#recent.bytes, SHARE.evict)) return true;
    const wouldHelp = !this.#exceeds(this.stoppingBytes + this.#spared.bytes, 1);
    return this.#hasUrgentStart && wouldHelp && this.#exceeds(this.stoppingBytes, 1);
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
    this.#evict(this.#recent, () => this.#mustEvict);
    this.#evict(this.#spared, () => this.#mustEvictSpared);
    // An object that pauses again is appended to the set, but `pausesCalls` then ends the loop.
    for (const resume of this.#paused) {
      if (this.pausesCalls) break;
      this.#paused.delete(resume);
      resume();
    }
    if (!this.#exceeds(0, 1)) {
      this.#hasUrgentStart = false;
      for (const { resolve } of this.#waitingStarts.splice(0)) resolve(true);
    }
    if (this.#mustEvict || this.#waitingStarts.length > 0 || this.#hasGrown) this.#retryLater();
  }

  /** True if evictable objects exceed a default's share. Other code may then make memory short while no object changes. */
  get #hasGrown(): boolean {
    return this.#budget.used > this.#budget.bytes && this.#recent.bytes + this.#spared.bytes > 0;
  }

  #retryLater(): void {
    this.#cancelRetry ??= this.#clock.after(RETRY_MS, () => this.#retry());
  }

  #evict(list: LruList<Evictable>, isNeeded: () => boolean): void {
    const last = list.newest;
    for (
      let scanned = 0;
      scanned < EVICTIONS_PER_PASS && list.oldest !== undefined && isNeeded();
      scanned += 1
    ) {
      const entry = list.oldest;
      if (list === this.#recent && entry.hasEntries) {
        this.#spared.push(entry);
        this.#passSoon();
      } else if (entry.evict()) this.#counts.evictions += 1;
      // The object is busy, which counts as a use.
      else list.push(entry);
      if (entry === last) break;
    }
  }

  #retry(): void {
    this.#cancelRetry = undefined;
    // Only here, and not in every pass, because thousands of starts may be waiting.
    const admitted: WaitingStart[] = [];
    for (const waiting of this.#waitingStarts.splice(0)) {
      if (!waiting.start.isAwaited()) waiting.resolve(false);
      else (this.hasRoomFor(waiting.start) ? admitted : this.#waitingStarts).push(waiting);
    }
    // A loan may not suffice for all. The start that running work needs is usually newer than a backlog of new callers.
    if (this.#exceeds(0, 1)) admitted.reverse();
    for (const { resolve } of admitted) resolve(true);
    this.#hasUrgentStart = this.#waitingStarts.some(({ start }) => start.isUrgent());
    this.#pass();
  }
}
