import type { ByteBudget } from "../../kernel/byte-budget.ts";
import { type Cancel, type Clock, monotonicNow } from "../../kernel/clock.ts";
import { evictOldest } from "../../kernel/evict-oldest.ts";
import { type Gauges, sumOf } from "../../kernel/gauges.ts";
import type { ObjectCounts } from "./counts.ts";
import { type LruEntry, LruList } from "./lru-list.ts";
import { FULL, type HostReply } from "./messages.ts";
import { ViewedObjects } from "./viewed-objects.ts";

/** Thresholds, as fractions of `limits.objectBytes`. */
const SHARE = {
  /** Above this, idle objects are evicted. The remainder lets new objects start while the evicted ones stop. */
  evict: 7 / 8,
  /** Objects without a store cannot be evicted. New ones are refused first, so that existing ones can still grow. */
  storelessStart: 3 / 4,
  storelessGrowth: 7 / 8,
  /** Before new ones are refused, large users are. */
  storelessReserve: (3 / 4) * (7 / 8),
  /** Memory stays above this only while too few objects can be evicted. Large users are refused then. */
  reserve: 15 / 16,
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
  /** How much a stalled node may grow for a start. The likelier it is to end the stall, the more, so others cannot use that up. */
  behindOwnTypeLoan: 1 / 24,
  loan: 1 / 12,
  nestedLoan: 1 / 8,
} as const;

/** In a stall, this many starts of each type may borrow whatever their size, which serves calls that are two levels deep. */
const MIN_STALL_LOANS = 2;
const MAX_REMEMBERED_BORROWERS = 64;
/** The part of the memory freed in a stall that is lent again. Less than all, so that the node returns to its limit. */
const RELENT_SHARE = 3 / 4;

/** Each eviction runs an `onStop`, so one turn of the event loop looks at only this many objects. */
const EVICTIONS_PER_PASS = 128;
/** While objects have to be evicted or starts are waiting, a pass comes at least this often. */
const RETRY_MS = 50;
/** If no waiting start has been woken for this long, the node has stalled. */
const STALL_MS = 250;

/** An object with a store, or one that was only viewed. */
export interface Evictable extends LruEntry<Evictable> {
  /** True if the object's process holds a name or is in a group. It loses those when it stops, and nothing starts it again. */
  readonly hasEntries: boolean;
  /** On the monotonic clock. */
  readonly usedAtMs: number;
  /** Starts to stop the object if it is idle. @returns true if the object is stopping */
  evict(): boolean;
}

/** The start of an object with a store. */
export interface ObjectStart {
  readonly type: string;
  /** Tells the object from others of the node. */
  name(): string;
  isAwaited(): boolean;
  /** When the latest request for the object arrived, on the monotonic clock. */
  requestedAtMs(): number;
  /** The memory that the object will probably take. */
  expectedBytes(): number;
  /** True if an `onStop` waits for the start. */
  isForOnStop(): boolean;
  /** True if objects of the same type are stopping slowly. */
  isBehindOwnType(): boolean;
  /** True if another object waits for the start. */
  isNested(): boolean;
  /** True if a caller is about to be refused. */
  isUrgent(): boolean;
}

interface WaitingStart {
  readonly start: ObjectStart;
  readonly resolve: (hasRoom: boolean) => void;
}

/** Busy or stopping objects have filled the node, and may be waiting for starts that have no room. */
interface Stall {
  /** The used and reserved bytes after the last round of loans, plus freed ones that it did not use. 0 if the node has had room since. */
  takenBytes: number;
  /** The latest objects that borrowed. One that many others call is evicted between their calls, and borrows again at once. */
  readonly borrowers: Set<string>;
  /** Objects that have started in the stall and stop quickly. They return their memory without waiting for slow stops to make room. */
  readonly started: Set<Evictable>;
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
  /** Expected memory of the starts whose load has been sent, and whose object is not counted yet. It is not part of the used bytes. */
  #reservedBytes = 0;
  /** The part of that for starts that wait for an async `state()` or `upgrade()`. */
  reservedForHooksBytes = 0;
  readonly viewed: ViewedObjects;
  readonly #recent = new LruList<Evictable>();
  /** Objects that were due for eviction, but have names or groups. They go last. */
  readonly #spared = new LruList<Evictable>();
  /** Stopping objects whose `onStop` waits for a call. */
  readonly #waitingStops = new Set<Evictable>();
  /** The used and reserved bytes at the first loan since the node was last within its limit. A burst may have taken it far beyond that. */
  #loanBaseBytes: number | undefined;
  /** Expected memory of the starts that still waited for stops at the last retry. Slow stops must overlap to keep up with them. */
  #demandBytes = 0;
  #hasUrgentStart = false;
  /** The threshold that an admission has passed, relying on the eviction of viewed objects without a store. */
  #overdrawn: "storelessStart" | "storelessGrowth" | undefined;
  #waitingStarts: WaitingStart[] = [];
  /** When a waiting start was last woken, or the first one began to wait. */
  #progressAtMs = 0;
  /** Lasts until no start is waiting, because the rest of a burst would stall in the same way. */
  #stall: Stall | undefined;
  /** The number of loans in stalls by type, since the node was last within its limit. */
  readonly #stallLoans = new Map<string, number>();
  /** Starts that were woken with a loan in a stall. */
  readonly #stallBorrowers = new WeakSet<ObjectStart>();
  readonly #paused = new Set<() => void>();
  #isPassDue = false;
  #cancelRetry: Cancel | undefined;

  constructor(budget: ByteBudget, clock: Clock, counts: ObjectCounts) {
    this.#budget = budget;
    this.viewed = new ViewedObjects(clock, counts);
    budget.evictableBytes = () => this.viewed.storedBytes + this.#recent.bytes + this.#spared.bytes;
    this.#clock = clock;
    this.#counts = counts;
  }

  get used(): number {
    return this.#budget.used;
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

  fitsStoreless(use: Exclude<keyof typeof SHARE, "evict" | "reserve">, bytes: number): boolean {
    const budget = this.#budget;
    const neededBytes = (this.storelessBytes + bytes) / SHARE[use];
    return neededBytes <= budget.guaranteed || neededBytes <= budget.allowedAt(budget.used + bytes);
  }

  /** Like `fitsStoreless`, but viewed objects are evicted if that makes the bytes fit. */
  admitsStoreless(use: "storelessStart" | "storelessGrowth", bytes: number): boolean {
    if (this.fitsStoreless(use, bytes)) return true;
    if (!this.fitsStoreless(use, bytes - this.viewed.storelessBytes)) return false;
    if (this.#overdrawn !== "storelessStart") this.#overdrawn = use;
    this.#passSoon();
    // Evictions may be slow, and the node must not grow without bound meanwhile.
    return this.fitsStoreless("handover", bytes);
  }

  /** @throws LimitExceededError */
  checkGrowth(bytes: number): void {
    if (this.admitsStoreless("storelessGrowth", bytes)) return;
    throw this.#budget.error(
      "The state cannot grow, because objects without a store take too much memory on this node",
    );
  }

  /** @throws LimitExceededError if the node would be nearly full with these bytes, and evictions do not help */
  checkReserve(bytes: number, what: string): void {
    const netBytes = bytes - this.viewed.storelessBytes;
    const isFull = this.#exceeds(this.stoppingBytes - netBytes, SHARE.reserve);
    if (isFull || !this.fitsStoreless("storelessReserve", netBytes)) throw this.#budget.error(what);
  }

  /** @param bytes negative to release them */
  add(bytes: number): void {
    this.#budget.take(bytes);
    if (this.#loanBaseBytes !== undefined && !this.#exceeds(0, 1)) {
      this.#loanBaseBytes = undefined;
      this.#stallLoans.clear();
    }
    if (this.#waitingStarts.length > 0 || this.#paused.size > 0 || this.#mustEvict) this.#passSoon();
    else if (this.#mustEvictViewed) this.#passSoon();
    else if (this.#hasGrown) this.#retryLater();
  }

  /** @param bytes negative to release them */
  reserve(bytes: number): void {
    this.#reservedBytes += bytes;
    this.add(0);
  }

  /** @param promisedBytes for starts that have just been woken, and have not reserved their memory yet */
  hasRoomFor(start: ObjectStart, promisedBytes = 0): boolean {
    if (!this.#exceeds(-promisedBytes, 1) || this.#stallBorrowers.has(start)) return true;
    if (this.stoppingBytes === 0 || !start.isForOnStop()) return false;
    // A stopping object keeps its memory until its call returns. With any smaller loan, slow calls would time out in line for it.
    return !this.#exceeds(Math.min(this.stoppingBytes, this.#budget.bytes) - promisedBytes, 1);
  }

  /** Records whether the `onStop` of an object waits for a call. */
  markWaiting(entry: Evictable, isWaiting: boolean): void {
    if (isWaiting) this.#waitingStops.add(entry);
    else this.#waitingStops.delete(entry);
  }

  /** Resolves to true when there is room for the start, and to false once it is no longer awaited. */
  waitForRoom(start: ObjectStart): Promise<boolean> {
    this.#passSoon();
    if (this.#waitingStarts.length === 0) this.#progressAtMs = monotonicNow(this.#clock);
    return new Promise((resolve) => this.#waitingStarts.push({ start, resolve }));
  }

  /** Calls `resume` once, when `pausesCalls` becomes false. */
  pause(resume: () => void): void {
    this.#paused.add(resume);
  }

  unpause(resume: () => void): void {
    this.#paused.delete(resume);
  }

  /** Records a new object whose type is not known to stop slowly. */
  markStarted(entry: Evictable): void {
    this.#stall?.started.add(entry);
  }

  markUsed(entry: Evictable): void {
    this.#recent.push(entry);
  }

  markViewed(type: string, entry: Evictable, isStored: boolean): void {
    this.viewed.markUsed(type, entry, isStored);
    if (this.#mustEvictViewed) this.#retryLater();
  }

  readGauges(gauges: Gauges): void {
    const { stoppingBytes, storelessBytes, unsavedBytes, used } = this;
    gauges.releases({ objectBytes: used, stoppingBytes, storelessBytes, unsavedBytes });
    gauges.releases({
      reservedBytes: this.#reservedBytes,
      reservedForHooksBytes: this.reservedForHooksBytes,
      waitingStops: this.#waitingStops.size,
    });
    for (const list of [this.#recent, this.#spared, ...this.viewed.lists]) {
      gauges.counts({ evictableBytes: list.bytes });
      for (let entry = list.oldest; entry !== undefined; entry = entry.newer)
        gauges.holds({ evictableBytes: entry.bytes });
      gauges.releases({ evictableBytes: list.bytes });
    }
  }

  /** True if the used and reserved bytes, less `exceptBytes`, are above a share of the limit. */
  #exceeds(exceptBytes: number, share: number): boolean {
    const budget = this.#budget;
    const takenBytes = budget.used + this.#reservedBytes;
    const usedBytes = takenBytes - exceptBytes;
    if (usedBytes <= budget.guaranteed * share) return false;
    const allowed = budget.allowedAt(Math.max(takenBytes, usedBytes));
    // Handed-over states may exceed their share, but must not crowd out objects with a store.
    return usedBytes - Math.max(0, this.storelessBytes - allowed * SHARE.storelessStart) > allowed * share;
  }

  get #mustEvict(): boolean {
    return this.#needsRoom && (this.#recent.oldest ?? this.#spared.oldest) !== undefined;
  }

  get #mustEvictViewed(): boolean {
    return this.viewed.storedBytes > 0 && this.#needsRoom;
  }

  get #mustEvictStoreless(): boolean {
    const { bytes } = this.viewed.stopping;
    if (this.#overdrawn !== undefined && !this.fitsStoreless(this.#overdrawn, -bytes)) return true;
    return this.#hasUrgentStart && this.#exceeds(this.stoppingBytes + bytes, 1);
  }

  get #needsRoom(): boolean {
    return this.#exceeds(this.stoppingBytes - Math.min(this.#demandBytes, this.share("demand")), SHARE.evict);
  }

  /** True if evicting all other objects would not be enough, or if they stay busy and a call would fail for it. */
  get #mustEvictSpared(): boolean {
    // A reservation is only an estimate, which is no reason to take names away.
    const othersBytes = this.viewed.storedBytes + this.#recent.bytes;
    if (this.#exceeds(this.stoppingBytes + this.#reservedBytes + othersBytes, SHARE.evict)) return true;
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

  #pass(isRetry = false): void {
    const { viewed } = this;
    if (!viewed.evict("stored", EVICTIONS_PER_PASS, () => this.#mustEvictViewed))
      this.#evict(this.#recent, () => this.#mustEvict);
    viewed.evict("storeless", EVICTIONS_PER_PASS, () => this.#mustEvictStoreless);
    if (!this.#mustEvictStoreless || viewed.storelessBytes === 0) this.#overdrawn = undefined;
    if (this.#overdrawn !== undefined) this.#retryLater();
    this.#evict(this.#spared, () => this.#mustEvictSpared);
    if (isRetry) this.#evictStartedInStall();
    // An object that pauses again is appended to the set, but `pausesCalls` then ends the loop.
    for (const resume of this.#paused) {
      if (this.pausesCalls) break;
      this.#paused.delete(resume);
      resume();
    }
    this.#lend(this.#wakeFitting(), isRetry);
    if (this.#waitingStarts.length === 0) this.#stall = undefined;
    if (this.#mustEvict || this.#mustEvictViewed || this.#waitingStarts.length > 0 || this.#hasGrown)
      this.#retryLater();
  }

  /**
   * Wakes as many waiting starts as fit within the limit: the oldest, but in a stall the newest.
   *
   * @returns the memory that they are expected to take
   */
  #wakeFitting(): number {
    let promisedBytes = 0;
    let woken = 0;
    const stall = this.#stall;
    while (!this.#exceeds(-promisedBytes, 1)) {
      const waiting = this.#waitingStarts.at(stall === undefined ? woken : -1 - woken);
      if (waiting === undefined) break;
      const { resolve, start } = waiting;
      this.#hasUrgentStart = false;
      const isAwaited = start.isAwaited();
      if (isAwaited) promisedBytes += start.expectedBytes();
      resolve(isAwaited);
      woken += 1;
    }
    this.#waitingStarts.splice(stall === undefined ? 0 : -woken, woken);
    if (woken > 0) {
      this.#progressAtMs = monotonicNow(this.#clock);
      if (stall !== undefined) stall.takenBytes = 0;
    }
    this.#demandBytes = this.#waitingStarts.length === 0 ? 0 : Math.max(0, this.#demandBytes - promisedBytes);
    return promisedBytes;
  }

  /**
   * The objects that fill the node may be waiting for starts, in a call or in any hook. Through a timer or `node.object()`, nothing
   * shows that. So in a stall the likeliest start borrows, one at a time: a further one that it needs is then the newest.
   */
  #lend(alreadyPromisedBytes: number, isRetry: boolean): void {
    if (this.#waitingStarts.length === 0) return;
    const nowMs = monotonicNow(this.#clock);
    const isStuck = isRetry && nowMs - this.#progressAtMs >= STALL_MS;
    // Saves will make room, and loads may bring objects that can be evicted.
    const isBlocked = this.#exceeds(this.unsavedBytes + this.#reservedBytes - this.reservedForHooksBytes, 1);
    if (isStuck && isBlocked) this.#stall ??= { takenBytes: 0, borrowers: new Set(), started: new Set() };
    const stall = isBlocked ? this.#stall : undefined;
    const takenBytes = this.used + this.#reservedBytes;
    const relentBytes = ((stall?.takenBytes ?? 0) - takenBytes) * RELENT_SHARE;
    let promisedBytes = alreadyPromisedBytes;
    // Thousands of starts may be waiting, so only a retry looks at all of them.
    const candidates = this.#waitingStarts.splice(isRetry ? 0 : -1);
    if (stall !== undefined) candidates.sort(byLikelihood);
    const next =
      stall &&
      candidates.findLast(({ start }) => {
        const isNew = isRetry
          ? start.requestedAtMs() >= this.#progressAtMs
          : stall.borrowers.has(start.name());
        return (isStuck || isNew) && this.#mayBorrow(start, promisedBytes);
      });
    if (stall !== undefined && next !== undefined) {
      this.#stallLoans.set(next.start.type, (this.#stallLoans.get(next.start.type) ?? 0) + 1);
      evictOldest(stall.borrowers.add(next.start.name()), MAX_REMEMBERED_BORROWERS);
    }
    const remaining: WaitingStart[] = [];
    for (const waiting of candidates.reverse()) {
      const { start } = waiting;
      if (waiting === next || (isRetry && promisedBytes + start.expectedBytes() <= relentBytes)) {
        this.#progressAtMs = nowMs;
        this.#stallBorrowers.add(start);
      }
      if (this.hasRoomFor(start, promisedBytes)) {
        promisedBytes += start.expectedBytes();
        waiting.resolve(true);
      } else remaining.push(waiting);
    }
    for (const waiting of remaining.reverse()) this.#waitingStarts.push(waiting);
    if (stall === undefined || !isRetry) return;
    // What is too little for one more object counts in the next round. Otherwise rounds of one object would never grow.
    stall.takenBytes = takenBytes + promisedBytes + Math.max(0, relentBytes - promisedBytes) / RELENT_SHARE;
  }

  #mayBorrow(start: ObjectStart, promisedBytes: number): boolean {
    const takenBytes = this.used + this.#reservedBytes + promisedBytes;
    this.#loanBaseBytes ??= takenBytes;
    const lentBytes = takenBytes - this.#loanBaseBytes;
    const isNested = start.isNested();
    // The usual reason is a slow `onStop` that needs no start. The limit then stays exact.
    if (!isNested && start.isBehindOwnType())
      return this.#waitingStops.size > 0 && lentBytes < this.share("behindOwnTypeLoan");
    const loans = this.#stallLoans.get(start.type) ?? 0;
    return loans < MIN_STALL_LOANS || lentBytes < this.share(isNested ? "nestedLoan" : "loan");
  }

  /** True if evictable objects exceed a default's share. Other code may then make memory short while no object changes. */
  get #hasGrown(): boolean {
    return this.#budget.used > this.#budget.bytes && this.#budget.evictableBytes() > 0;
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

  #evictStartedInStall(): void {
    const started = this.#stall?.started;
    if (started === undefined) return;
    for (const entry of started) {
      if (entry.list === undefined) started.delete(entry);
      else if (!entry.hasEntries && this.#exceeds(0, 1) && entry.evict()) this.#counts.evictions += 1;
    }
  }

  #retry(): void {
    this.#cancelRetry = undefined;
    // Only here, and not in every pass, because thousands of starts may be waiting.
    for (const waiting of this.#waitingStarts.splice(0)) {
      if (waiting.start.isAwaited()) this.#waitingStarts.push(waiting);
      else waiting.resolve(false);
    }
    this.#hasUrgentStart = this.#waitingStarts.some(({ start }) => start.isUrgent());
    const isBehindStops = this.stoppingBytes > 0;
    this.#demandBytes = isBehindStops ? sumOf(this.#waitingStarts, ({ start }) => start.expectedBytes()) : 0;
    this.#pass(true);
  }
}

/** Sorts the starts that a busy object most likely waits for to the end. */
function byLikelihood({ start: first }: WaitingStart, { start: second }: WaitingStart): number {
  const nesting = Number(first.isNested()) - Number(second.isNested());
  const kinship = Number(second.isBehindOwnType()) - Number(first.isBehindOwnType());
  return nesting || kinship || first.requestedAtMs() - second.requestedAtMs();
}
