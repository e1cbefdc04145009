import type { ByteBudget } from "../../../kernel/memory/byte-budget.ts";
import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import type { Cancel, Clock } from "../../../kernel/time/clock.ts";
import type { ObjectCounts } from "../counts.ts";
import { FULL, type HostReply } from "../messages.ts";
import { type Evictable, LruList } from "./lru-list.ts";
import { StopWindow } from "./stop-window.ts";
import { ViewedObjects } from "./viewed-objects.ts";
import { type ObjectStart, WaitingStarts } from "./waiting-starts.ts";

/** Thresholds, as fractions of `limits.objectBytes`. */
const SHARE = {
  /** Above this, idle objects are evicted. The remainder lets new objects start while the evicted ones stop. */
  evict: 7 / 8,
  /** Above this, the calls that an object makes outside its turns count as calls of its `onStop`. */
  nearEviction: 3 / 4,
  /** Objects without a store cannot be evicted. New ones are refused first, so that existing ones can still grow. */
  storelessStart: 3 / 4,
  storelessGrowth: 7 / 8,
  /** If a large user is active above this, the others may start and enlarge objects up to the next two. That user may not. */
  storelessCrowded: 21 / 32,
  storelessStartReserve: 15 / 16,
  storelessGrowthReserve: 31 / 32,
  /** Above this, immutable states are encoded like all others. Text on the heap can take twice its encoded size. */
  unencoded: 1 / 4,
  /** A handed-over state is lost if it is refused, so this limit fits the states of two full nodes. */
  handover: 3 / 2,
} as const;

/** Thresholds at which work only waits, as fractions of the option's value. They do not grow with a default. */
const FIXED_SHARE = {
  /** Limit for the replies and effects that wait for the saves of one object. */
  backlog: 1 / 16,
  /** Limit for the states that are being loaded from one store. */
  loads: 1 / 4,
  /** Limit for what is evicted in advance for waiting starts, so that the objects in frequent use stay. */
  demand: 1 / 2,
} as const;

/** Each eviction runs an `onStop`, so one turn of the event loop looks at only this many objects. */
const EVICTIONS_PER_PASS = 128;
/** While objects have to be evicted or starts are waiting, a pass comes at least this often. */
const RETRY_MS = 50;

/** Counts the memory of all objects of a node against `limits.objectBytes`, and makes room by evicting idle ones. */
export class ObjectMemory {
  readonly #budget: ByteBudget;
  readonly #clock: Clock;
  readonly #counts: ObjectCounts;
  /** Parts of the used bytes: held by objects without a store, released by pending saves, and held by stopping objects with a store. */
  storelessBytes = 0;
  unsavedBytes = 0;
  stoppingBytes = 0;
  /** Expected memory of the starts whose load has been sent, and whose object is not counted yet. It is not part of the used bytes. */
  #reservedBytes = 0;
  /** The part of that for starts that wait for an async `state()` or `upgrade()`. */
  reservedForHooksBytes = 0;
  readonly viewed: ViewedObjects;
  readonly starts: WaitingStarts;
  readonly #window: StopWindow;
  readonly #recent = new LruList();
  /** Objects that were due for eviction while the window had no room for their `onStop`. They go first when it has. */
  readonly #deferred = new LruList();
  /** Running objects that started with a loan. */
  readonly #borrowers = new Set<Evictable>();
  /** Objects that were due for eviction, but have names or groups. They go last. */
  readonly #spared = new LruList();
  /** The threshold that an admission has passed, relying on the eviction of viewed objects without a store. */
  #overdrawn: "storelessStart" | "storelessGrowth" | undefined;
  #isReserveOpen = false;
  /** True if a start for an `onStop` has borrowed since the waiting starts began to wait. */
  #hasLent = false;
  readonly #paused = new Set<() => void>();
  #isPassDue = false;
  #cancelRetry: Cancel | undefined;

  constructor(budget: ByteBudget, clock: Clock, counts: ObjectCounts) {
    this.#budget = budget;
    this.viewed = new ViewedObjects(clock, counts);
    this.starts = new WaitingStarts(this, budget.bytes, clock);
    this.#window = new StopWindow(clock, budget.bytes);
    budget.evictableBytes = () => this.#unsparedBytes() + this.#spared.bytes;
    this.#clock = clock;
    this.#counts = counts;
  }

  get used(): number {
    return this.#budget.used;
  }

  /** The used and reserved bytes. */
  get takenBytes(): number {
    return this.#budget.used + this.#reservedBytes;
  }

  /** The part of that which may go without any start: saves release memory, and loads may bring objects that can be evicted. */
  get transientBytes(): number {
    return this.unsavedBytes + this.#reservedBytes - this.reservedForHooksBytes;
  }

  /** True if the used and reserved bytes, with these added, are above the limit. */
  isFull(addedBytes = 0): boolean {
    return this.#exceeds(-addedBytes, 1);
  }

  /** True if objects are being evicted, or may be before a call returns. */
  get isNearEviction(): boolean {
    return this.#exceeds(0, SHARE.nearEviction);
  }

  /** True if calls that could add unsaved changes must wait until saves have released memory. */
  get pausesCalls(): boolean {
    return this.unsavedBytes > 0 && this.#exceeds(this.#reservedBytes, 1);
  }

  get refusal(): HostReply {
    return [FULL, this.#budget.limit, this.#budget.bytes];
  }

  share(use: keyof typeof FIXED_SHARE): number {
    return this.#budget.bytes * FIXED_SHARE[use];
  }

  fitsStoreless(use: Exclude<keyof typeof SHARE, "evict" | "nearEviction">, bytes: number): boolean {
    const budget = this.#budget;
    const neededBytes = (this.storelessBytes + bytes) / SHARE[use];
    return neededBytes <= budget.guaranteed || neededBytes <= budget.allowedAt(budget.used + bytes);
  }

  /** Like `fitsStoreless`, but viewed objects are evicted if that makes the bytes fit. */
  admitsStoreless(use: "storelessStart" | "storelessGrowth", bytes: number): boolean {
    this.#isReserveOpen &&= !this.fitsStoreless("storelessCrowded", -this.viewed.storelessBytes);
    if (this.fitsStoreless(use, bytes)) return true;
    const mostUse = this.#isReserveOpen ? (`${use}Reserve` as const) : use;
    if (!this.fitsStoreless(mostUse, bytes - this.viewed.storelessBytes)) return false;
    if (this.#overdrawn !== "storelessStart") this.#overdrawn = use;
    this.#passSoon();
    // Evictions may be slow, and the node must not grow without bound meanwhile.
    return this.fitsStoreless("handover", bytes);
  }

  /** A handed-over state that is refused is lost. So viewed states and remnants that wait here make room for it at once. */
  admitsHandover(bytes: number): boolean {
    const { handed } = this.viewed;
    if (!this.fitsStoreless("handover", bytes - handed.bytes)) return false;
    while (handed.oldest !== undefined && !this.fitsStoreless("handover", bytes)) handed.oldest.evict();
    return true;
  }

  /** @throws LimitExceededError */
  checkGrowth(bytes: number): void {
    if (this.admitsStoreless("storelessGrowth", bytes)) return;
    throw this.#budget.error(
      "The state cannot grow, because objects without a store take too much memory on this node",
    );
  }

  /**
   * Checks a user who holds much of the memory. That may be all guests together, so it gets as much as any caller would without it.
   * The reserve for the others lies above that.
   *
   * @param use undefined for an object with a store
   * @throws LimitExceededError if the node would be full with these bytes, and evictions do not help
   */
  checkLargeUser(use: "storelessStart" | "storelessGrowth" | undefined, bytes: number, what: string): void {
    const netBytes = bytes - this.viewed.storelessBytes;
    this.#isReserveOpen ||= !this.fitsStoreless("storelessCrowded", netBytes);
    if (
      this.isFull(netBytes - this.stoppingBytes - this.#deferred.bytes) ||
      (use !== undefined && !this.fitsStoreless(use, netBytes))
    )
      throw this.#budget.error(what);
  }

  /** @param bytes negative to release them */
  add(bytes: number): void {
    this.#budget.take(bytes);
    this.starts.settleLoans();
    if (!this.starts.isEmpty || this.#paused.size > 0 || this.#mustEvict()) this.#passSoon();
    else if (this.#mustEvictViewed()) this.#passSoon();
    else if (this.#hasGrown()) this.#retryLater();
  }

  /** @param bytes negative to release them */
  reserve(bytes: number): void {
    this.#reservedBytes += bytes;
    this.add(0);
  }

  /** Resolves to true when there is room for the start, and to false once it is no longer awaited. */
  waitForRoom(start: ObjectStart): Promise<boolean> {
    this.#passSoon();
    return this.starts.add(start);
  }

  /** Calls `resume` once, when `pausesCalls` becomes false. */
  pause(resume: () => void): void {
    this.#paused.add(resume);
  }

  unpause(resume: () => void): void {
    this.#paused.delete(resume);
  }

  markStarted(entry: Evictable, start: ObjectStart): void {
    const { isStalled } = this.starts;
    const isLent = start.isForOnStop() && (isStalled || this.isFull());
    this.#hasLent ||= isLent && this.starts.waitingStops.size > 0;
    if (isLent || (isStalled && !start.isBehindOwnType())) this.#borrowers.add(entry);
  }

  markStopped(entry: Evictable): void {
    this.#borrowers.delete(entry);
  }

  markUsed(entry: Evictable): void {
    this.#recent.push(entry);
  }

  markViewed(type: string, entry: Evictable, isStored: boolean): void {
    this.viewed.markUsed(type, entry, isStored);
    if (this.#mustEvictViewed()) this.#retryLater();
  }

  readGauges(gauges: Gauges): void {
    const { stoppingBytes, storelessBytes, unsavedBytes, used } = this;
    gauges.releases({ objectBytes: used, stoppingBytes, storelessBytes, unsavedBytes });
    gauges.releases({
      reservedBytes: this.#reservedBytes,
      reservedForHooksBytes: this.reservedForHooksBytes,
      waitingStops: this.starts.waitingStops.size,
      borrowers: this.#borrowers.size,
    });
    for (const list of [this.#recent, this.#deferred, this.#spared, ...this.viewed.lists]) {
      gauges.counts({ evictableBytes: list.bytes });
      for (let entry = list.oldest; entry !== undefined; entry = entry.newer)
        gauges.holds({ evictableBytes: entry.bytes });
      gauges.releases({ evictableBytes: list.bytes });
    }
  }

  /** True if the used and reserved bytes, less `exceptBytes`, are above a share of the limit. */
  #exceeds(exceptBytes: number, share: number): boolean {
    const budget = this.#budget;
    const { takenBytes } = this;
    const usedBytes = takenBytes - exceptBytes;
    if (usedBytes <= budget.guaranteed * share) return false;
    const allowed = budget.allowedAt(Math.max(takenBytes, usedBytes));
    // Handed-over states may exceed their share, but must not crowd out objects with a store.
    return usedBytes - Math.max(0, this.storelessBytes - allowed * SHARE.storelessStart) > allowed * share;
  }

  #unsparedBytes(): number {
    return this.viewed.storedBytes + this.#recent.bytes + this.#deferred.bytes;
  }

  #mustEvict(): boolean {
    return this.#needsRoom() && this.#recent.size + this.#deferred.size + this.#spared.size > 0;
  }

  #mustEvictViewed(): boolean {
    return this.viewed.storedBytes > 0 && this.#needsRoom();
  }

  #mustEvictStoreless(): boolean {
    const { bytes } = this.viewed.stopping;
    if (this.#overdrawn !== undefined && !this.fitsStoreless(this.#overdrawn, -bytes)) return true;
    return this.starts.hasUrgent && this.#exceeds(this.stoppingBytes + bytes, 1);
  }

  #needsRoom(): boolean {
    const { starts } = this;
    // Hooks that had to borrow have lost time, so a second round of them would be too late.
    const mostBytes = starts.hasOverdue && this.#hasLent ? this.#budget.bytes : this.share("demand");
    const demandBytes = Math.min(starts.demandBytes, mostBytes) + starts.headroomBytes;
    return this.#exceeds(this.stoppingBytes - demandBytes, SHARE.evict);
  }

  /** True if another `onStop` may begin. None does while those that run have used up their loan. */
  #mayRunOnStop(): boolean {
    if (this.stoppingBytes > 0 && this.starts.isCongested) return false;
    return this.starts.needsMoreStops || this.#window.admits(this.stoppingBytes);
  }

  /** True if evicting all other objects would not be enough, or if they stay busy and a call would fail for it. */
  #mustEvictSpared(): boolean {
    // A reservation is only an estimate, which is no reason to take names away.
    if (this.#exceeds(this.stoppingBytes + this.#reservedBytes + this.#unsparedBytes(), SHARE.evict))
      return true;
    const wouldHelp = this.#deferred.size === 0 && !this.#exceeds(this.stoppingBytes + this.#spared.bytes, 1);
    return this.starts.hasUrgent && wouldHelp && this.#exceeds(this.stoppingBytes, 1);
  }

  #passSoon(): void {
    if (this.#isPassDue) return;
    this.#isPassDue = true;
    this.#clock.endOfTurn(() => {
      this.#isPassDue = false;
      this.#pass();
    });
  }

  #pass(isRetry = false): void {
    const { starts, viewed } = this;
    if (isRetry || starts.isCongested) this.#evictBorrowers();
    const mayStop = (entry: Evictable): boolean => !entry.hasOnStop || this.#mayRunOnStop();
    if (!viewed.evict("stored", EVICTIONS_PER_PASS, () => this.#mustEvictViewed(), mayStop))
      for (const list of [this.#deferred, this.#recent]) this.#evict(list, () => this.#mustEvict());
    viewed.evict("storeless", EVICTIONS_PER_PASS, () => this.#mustEvictStoreless());
    if (!this.#mustEvictStoreless() || viewed.storelessBytes === 0) this.#overdrawn = undefined;
    if (this.#overdrawn !== undefined) this.#retryLater();
    this.#evict(this.#spared, () => this.#mustEvictSpared());
    // An object that pauses again is appended to the set, but `pausesCalls` then ends the loop.
    for (const resume of this.#paused) {
      if (this.pausesCalls) break;
      this.#paused.delete(resume);
      resume();
    }
    starts.wake(isRetry);
    if (starts.isEmpty) this.#hasLent = false;
    if (starts.isEmpty && this.#borrowers.size > 0 && !this.isFull()) this.#borrowers.clear();
    if (this.#mustEvict() || this.#mustEvictViewed() || !starts.isEmpty || this.#hasGrown())
      this.#retryLater();
  }

  /** True if evictable objects exceed what a default guarantees. Other code may then make memory short while no object changes. */
  #hasGrown(): boolean {
    return this.#budget.used > this.#budget.guaranteed && this.#budget.evictableBytes() > 0;
  }

  #retryLater(): void {
    this.#cancelRetry ??= this.#clock.after(RETRY_MS, () => this.#retry());
  }

  #evict(list: LruList, isNeeded: () => boolean): void {
    const last = list.newest;
    for (
      let scanned = 0;
      scanned < EVICTIONS_PER_PASS && list.oldest !== undefined && isNeeded();
      scanned += 1
    ) {
      const entry = list.oldest;
      if (list !== this.#spared && entry.hasEntries) {
        this.#spared.push(entry);
        this.#passSoon();
      } else if (entry.hasOnStop && !this.#mayRunOnStop()) {
        // Objects without the hook may be in frequent use, so they go out of turn only for a waiting start.
        if (list !== this.#recent || this.starts.isEmpty) return;
        this.#deferred.push(entry);
        this.#passSoon();
      } else if (entry.evict()) this.#counts.evictions += 1;
      // The object is busy, which counts as a use.
      else (list === this.#deferred ? this.#recent : list).push(entry);
      if (entry === last) break;
    }
  }

  /** Objects that started above the limit return their memory first, without waiting for slow stops to make room. */
  #evictBorrowers(): void {
    let unscanned = Math.min(EVICTIONS_PER_PASS, this.#borrowers.size);
    for (const entry of this.#borrowers) {
      if (unscanned === 0 || (this.starts.isEmpty && !this.starts.isCongested)) return;
      unscanned -= 1;
      this.#borrowers.delete(entry);
      if (entry.hasEntries) continue;
      if (entry.evict()) this.#counts.evictions += 1;
      else this.#borrowers.add(entry);
    }
  }

  #retry(): void {
    this.#cancelRetry = undefined;
    this.starts.review();
    this.#window.adjust(this.stoppingBytes, this.starts.isCongested);
    this.#pass(true);
  }
}
