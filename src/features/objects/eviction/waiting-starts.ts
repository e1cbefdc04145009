import { evictOldest } from "../../../kernel/collections/evict-oldest.ts";
import { sumOf } from "../../../kernel/telemetry/gauges.ts";
import { type Clock, monotonicNow } from "../../../kernel/time/clock.ts";
import type { ObjectMemory } from "./object-memory.ts";

/** What starts for an `onStop` may take above the limit, as fractions of it. It grows by steps while they wait, and may jump from `slow`. */
const ON_STOP_LOAN = { first: 1 / 8, step: 1 / 32, slow: 5 / 16, last: 7 / 8 } as const;
/** They wait too long if, at the present rate, they need more than this many reviews. */
const MAX_BACKLOG_REVIEWS = 10;

/** How much a stalled node may grow for a start. The likelier it is to end the stall, the more, so others cannot use that up. */
const STALL_LOAN = { behindOwnType: 1 / 24, plain: 1 / 12, nested: 1 / 8 } as const;
/** A start of a type with `onStop` leaves room below the limit for this many objects, up to a fraction of it. A stall lends that room. */
const HEADROOM = { objects: 4, share: 1 / 8 } as const;
/** If no waiting start has been woken for this long, the node has stalled. */
const STALL_MS = 250;
/** In a stall, this many starts of each type may borrow whatever their size, which serves calls that are two levels deep. */
const MIN_STALL_LOANS = 2;
const MAX_REMEMBERED_BORROWERS = 64;
/** The part of the memory freed in a stall that is lent again. Less than all, so that the node returns to its limit. */
const RELENT_SHARE = 3 / 4;

/** The start of an object with a store. */
export interface ObjectStart {
  readonly type: string;
  readonly hasOnStop: boolean;
  /** Tells the object from others of the node. */
  name(): string;
  isAwaited(): boolean;
  /** When the latest request for the object arrived, on the monotonic clock. */
  requestedAtMs(): number;
  /** The memory that the object will probably take. */
  expectedBytes(): number;
  /** True if an `onStop` waits for the start. */
  isForOnStop(): boolean;
  /** Treats the waiting calls, and those that they make, as if an `onStop` waited for them. */
  markForOnStop(): void;
  /** True if objects of the same type are stopping slowly. */
  isBehindOwnType(): boolean;
  /** True if the object was requested after those stops began. */
  isNewerThanStops(): boolean;
  /** True if another object waits for the start. */
  isNested(): boolean;
  /** True if a caller has used up so much of its time that evictions must not be held back. */
  isOverdue(): boolean;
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
}

type NodeMemory = Pick<ObjectMemory, "isFull" | "stoppingBytes" | "takenBytes" | "transientBytes">;

/** The starts that wait for memory. It decides which go next, and which may exceed the limit because other objects wait for them. */
export class WaitingStarts {
  /** Stopping objects whose `onStop` waits for a call. */
  readonly waitingStops = new Set<object>();
  /** Expected memory of the starts that still waited for stops at the last review. Slow stops must overlap to keep up with them. */
  demandBytes = 0;
  hasUrgent = false;
  hasOverdue = false;
  readonly #memory: NodeMemory;
  readonly #limitBytes: number;
  readonly #clock: Clock;
  readonly #queue: WaitingStart[] = [];
  /** Starts for an `onStop`. The newest goes first, so that a chain of calls is finished before another begins. */
  readonly #forOnStop: WaitingStart[] = [];
  #onStopLoan: number = ON_STOP_LOAN.first;
  /** How many of them were woken by freed memory since the last review. */
  #wokenForOnStop = 0;
  /** True if an object was loaded for an `onStop` since the last time that neither hooks nor starts waited. */
  #hooksStartObjects = false;
  /** When a start in the queue was last woken, or the first one began to wait. */
  #progressAtMs = 0;
  /** Lasts until the queue is empty, because the rest of a burst would stall in the same way. */
  #stall: Stall | undefined;
  /** The used and reserved bytes at the first loan since the node was last within its limit. A burst may have taken it far beyond that. */
  #loanBaseBytes: number | undefined;
  /** The number of loans in stalls by type, since the node was last within its limit. */
  readonly #stallLoans = new Map<string, number>();
  /** Starts that were woken with a loan in a stall. */
  readonly #stallBorrowers = new WeakSet<ObjectStart>();
  /** Starts that may take the headroom, because no `onStop` needed it or they would be refused. */
  readonly #headroomUsers = new WeakSet<ObjectStart>();

  constructor(memory: NodeMemory, limitBytes: number, clock: Clock) {
    this.#memory = memory;
    this.#limitBytes = limitBytes;
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0 && this.#forOnStop.length === 0;
  }

  get isStalled(): boolean {
    return this.#stall !== undefined;
  }

  /** True if a caller needs more stops at once. Not while hooks wait for objects that they start, because further ones would too. */
  get needsMoreStops(): boolean {
    return this.hasOverdue && !(this.#hooksStartObjects && this.waitingStops.size > 0);
  }

  /** True if calls that an `onStop` waits for have used up their first loan. */
  get isCongested(): boolean {
    if (this.#forOnStop.length > 0) return true;
    const { first } = ON_STOP_LOAN;
    return this.#onStopLoan > first && this.#memory.isFull(-this.#limitBytes * first);
  }

  /** @param promisedBytes for starts that have just been woken, and have not reserved their memory yet */
  hasRoomFor(start: ObjectStart, promisedBytes = 0): boolean {
    const memory = this.#memory;
    if (!memory.isFull(promisedBytes + this.#headroomOf(start)) || this.#stallBorrowers.has(start))
      return true;
    if (memory.stoppingBytes === 0) return false;
    return start.isForOnStop() && !memory.isFull(promisedBytes - this.#limitBytes * this.#onStopLoan);
  }

  add(start: ObjectStart): Promise<boolean> {
    if (this.#queue.length === 0) this.#progressAtMs = monotonicNow(this.#clock);
    return new Promise((resolve) => this.#listOf(start).push({ start, resolve }));
  }

  markLoading(start: ObjectStart): void {
    this.#hooksStartObjects ||= start.isForOnStop();
  }

  /** Forgets the loans once the node is back within its limit. */
  settleLoans(): void {
    const hasLent = this.#loanBaseBytes !== undefined || this.#onStopLoan > ON_STOP_LOAN.first;
    if (!hasLent || this.#memory.isFull()) return;
    this.#loanBaseBytes = undefined;
    this.#stallLoans.clear();
    this.#onStopLoan = ON_STOP_LOAN.first;
  }

  /** Looks at all starts. Thousands may be waiting, so this is done at regular intervals, and not whenever memory is freed. */
  review(): void {
    // The state that an `onStop` passes on would be lost, which is worse than exceeding the limit for a while.
    if (this.#mayLoanGrow && this.#forOnStop.length > this.#wokenForOnStop * MAX_BACKLOG_REVIEWS)
      this.#onStopLoan = Math.min(ON_STOP_LOAN.last, this.#onStopLoan + ON_STOP_LOAN.step);
    if (this.#queue.length === 0) this.#progressAtMs = monotonicNow(this.#clock);
    for (const waiting of [...this.#forOnStop.splice(0), ...this.#queue.splice(0)]) {
      if (waiting.start.isAwaited()) this.#listOf(waiting.start).push(waiting);
      else waiting.resolve(false);
    }
    this.hasUrgent = this.#queue.some(({ start }) => start.isUrgent());
    this.hasOverdue = this.#queue.some(({ start }) => start.isOverdue());
    // Hooks that wait in line would end too late for the callers who wait for their memory.
    const isStuck = this.#wokenForOnStop === 0 && this.#forOnStop.length > 0;
    if (this.hasOverdue && isStuck && this.#onStopLoan > ON_STOP_LOAN.slow)
      this.#onStopLoan = ON_STOP_LOAN.last;
    this.#wokenForOnStop = 0;
    const isBehindStops = this.#memory.stoppingBytes > 0;
    for (const { start } of this.#queue)
      if (start.hasOnStop && (!isBehindStops || start.isUrgent())) this.#headroomUsers.add(start);
    this.demandBytes = isBehindStops ? sumOf(this.#queue, ({ start }) => start.expectedBytes()) : 0;
  }

  wake(isReviewed: boolean): void {
    let promisedBytes = 0;
    for (let next = this.#forOnStop.at(-1); next !== undefined; next = this.#forOnStop.at(-1)) {
      if (!this.hasRoomFor(next.start, promisedBytes)) break;
      this.#forOnStop.pop();
      if (!isReviewed) this.#wokenForOnStop += 1;
      promisedBytes += next.start.expectedBytes();
      next.resolve(true);
    }
    this.#lend(this.#wakeFitting(promisedBytes), isReviewed);
    if (this.#queue.length > 0) return;
    this.#stall = undefined;
    this.hasOverdue = false;
    this.hasUrgent = false;
    if (this.waitingStops.size === 0) this.#hooksStartObjects = false;
  }

  /** The calls of timers are marked on a guess, which is no reason for more than the first loan. */
  get #mayLoanGrow(): boolean {
    return this.waitingStops.size > 0 && this.#onStopLoan < ON_STOP_LOAN.last;
  }

  /** What the oldest start leaves free. It is evicted in addition, or each round of slow stops would serve fewer starts. */
  get headroomBytes(): number {
    const oldest = this.#queue[0];
    return oldest === undefined ? 0 : this.#headroomOf(oldest.start);
  }

  /** Once the loan cannot grow, only a stall can serve a start for an `onStop`. */
  #listOf(start: ObjectStart): WaitingStart[] {
    return this.#mayLoanGrow && start.isForOnStop() ? this.#forOnStop : this.#queue;
  }

  #headroomOf(start: ObjectStart): number {
    if (!start.hasOnStop || this.#headroomUsers.has(start)) return 0;
    return Math.min(HEADROOM.objects * start.expectedBytes(), this.#limitBytes * HEADROOM.share);
  }

  /**
   * Wakes as many starts as fit within the limit: the oldest, but in a stall the newest.
   *
   * @returns the memory that all woken starts are expected to take
   */
  #wakeFitting(alreadyPromisedBytes: number): number {
    let promisedBytes = alreadyPromisedBytes;
    let woken = 0;
    const stall = this.#stall;
    for (;;) {
      const waiting = this.#queue.at(stall === undefined ? woken : -1 - woken);
      if (waiting === undefined || this.#memory.isFull(promisedBytes + this.#headroomOf(waiting.start)))
        break;
      const { resolve, start } = waiting;
      this.hasUrgent = false;
      const isAwaited = start.isAwaited();
      if (isAwaited) promisedBytes += start.expectedBytes();
      resolve(isAwaited);
      woken += 1;
    }
    this.#queue.splice(stall === undefined ? 0 : -woken, woken);
    if (woken > 0) {
      this.#progressAtMs = monotonicNow(this.#clock);
      if (stall !== undefined) stall.takenBytes = 0;
    }
    const wokenBytes = promisedBytes - alreadyPromisedBytes;
    this.demandBytes = this.#queue.length === 0 ? 0 : Math.max(0, this.demandBytes - wokenBytes);
    return promisedBytes;
  }

  /**
   * The objects that fill the node may be waiting for starts, in a call or in any hook. Through a timer or `node.object()`, nothing
   * shows that. So in a stall the likeliest start borrows, one at a time: a further one that it needs is then the newest.
   */
  #lend(alreadyPromisedBytes: number, isReviewed: boolean): void {
    const newest = this.#queue.at(-1);
    if (newest === undefined) return;
    const { takenBytes, transientBytes } = this.#memory;
    const nowMs = monotonicNow(this.#clock);
    const isStuck = isReviewed && nowMs - this.#progressAtMs >= STALL_MS;
    const isBlocked = this.#memory.isFull(this.#headroomOf(newest.start) - transientBytes);
    if (isStuck && isBlocked) this.#stall ??= { takenBytes: 0, borrowers: new Set() };
    const stall = isBlocked ? this.#stall : undefined;
    // What the calls of `onStop` give back is not lent again, or new objects would keep the node above its limit.
    const freedBytes = this.waitingStops.size > 0 ? 0 : (stall?.takenBytes ?? 0) - takenBytes;
    const relentBytes = freedBytes * RELENT_SHARE;
    let promisedBytes = alreadyPromisedBytes;
    const candidates = this.#queue.splice(isReviewed ? 0 : -1);
    if (stall !== undefined) candidates.sort(byLikelihood);
    const next =
      stall &&
      candidates.findLast(({ start }) => {
        const isNew = isReviewed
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
      if (waiting === next || (isReviewed && promisedBytes + start.expectedBytes() <= relentBytes)) {
        this.#progressAtMs = nowMs;
        this.#stallBorrowers.add(start);
        // The loan comes back only if the whole chain of calls is served.
        if (this.#memory.stoppingBytes > 0) start.markForOnStop();
      }
      if (this.hasRoomFor(start, promisedBytes)) {
        promisedBytes += start.expectedBytes();
        waiting.resolve(true);
      } else remaining.push(waiting);
    }
    for (const waiting of remaining.reverse()) this.#queue.push(waiting);
    if (stall === undefined || !isReviewed) return;
    // What is too little for one more object counts in the next round. Otherwise rounds of one object would never grow.
    stall.takenBytes = takenBytes + promisedBytes + Math.max(0, relentBytes - promisedBytes) / RELENT_SHARE;
  }

  #mayBorrow(start: ObjectStart, promisedBytes: number): boolean {
    const takenBytes = this.#memory.takenBytes + promisedBytes;
    this.#loanBaseBytes ??= takenBytes;
    const lentShare = (takenBytes - this.#loanBaseBytes) / this.#limitBytes;
    const isNested = start.isNested();
    // A new object would only add another `onStop`, and the growing loan serves those that run.
    if (this.#forOnStop.length > 0 && !isNested) return false;
    // The usual reason is a slow `onStop` that needs no start. The limit then stays exact.
    if (!isNested && start.isBehindOwnType()) {
      if (start.isNewerThanStops() && !this.#memory.isFull(promisedBytes)) return true;
      return this.waitingStops.size > 0 && lentShare < STALL_LOAN.behindOwnType;
    }
    const loans = this.#stallLoans.get(start.type) ?? 0;
    return loans < MIN_STALL_LOANS || lentShare < STALL_LOAN[isNested ? "nested" : "plain"];
  }
}

/** Sorts the starts that a busy object most likely waits for to the end. */
function byLikelihood({ start: first }: WaitingStart, { start: second }: WaitingStart): number {
  const nesting = Number(first.isNested()) - Number(second.isNested());
  const kinship = Number(second.isBehindOwnType()) - Number(first.isBehindOwnType());
  return nesting || kinship || first.requestedAtMs() - second.requestedAtMs();
}
