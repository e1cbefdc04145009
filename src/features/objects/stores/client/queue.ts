import { type Linked, LinkedList } from "../../../../kernel/collections/linked-list.ts";
import { ByteBudget } from "../../../../kernel/memory/byte-budget.ts";
import { type Gauges, sumOf } from "../../../../kernel/telemetry/gauges.ts";
import { type Clock, monotonicNow } from "../../../../kernel/time/clock.ts";
import { isDamage } from "../damage.ts";
import { STORE_TIMEOUT_MS, transferMs } from "../deadline.ts";
import { StoreBacklog, type StoreJob, type WaitingJob } from "./backlog.ts";
import type { StoreProgress } from "./progress.ts";
import { StoreRate } from "./rate.ts";
import { type StoreResult, startRequest } from "./send-to-store.ts";
import { type Load, StoreWindow } from "./window.ts";

/** How often a busy queue checks its requests. */
const TICK_MS = 50;
/** If the first reply of a burst takes longer than this, the store is assumed to have a high latency. */
const HIGH_LATENCY_MS = 250;
/** An unresponsive store gets one extra request this often, so that its recovery is noticed. */
const PROBE_MS = 1_000;
/** A reply is delayed if it takes this much longer than twice the base latency. */
const DELAYED_MS = 100;
/** A rejected request keeps its slot for this long, multiplied by the fraction of requests that are being rejected. */
const REJECTED_MS = 500;
/** How long a retry may be held back because the store is answering requests that have timed out. */
const MAX_RETRY_HOLD_MS = 60_000;

export interface StoreLimits {
  readonly storeRequests: number;
  readonly storeBytes: number;
}

interface Slot extends Linked<Slot> {
  readonly order: number;
  readonly bytes: number;
  readonly sentAtMs: number;
  /** When the request was queued and sent, excluding this node's event loop lag. */
  readonly sinceMs: number;
  readonly beganMs: number;
  readonly load: Load;
  /** When to free the slot. Set only if the request was rejected. */
  freeAtMs: number | undefined;
}

/** Counts the requests of one kind that have failed since the store last answered one. */
export class FailureStreak {
  times = 0;
  last: unknown;
  /** When the last one failed, on the monotonic clock. */
  atMs = 0;

  record(result: StoreResult<unknown>, nowMs: number): void {
    if ("answer" in result || isDamage(result.failure)) this.clear();
    else {
      this.times += 1;
      this.last = result.failure;
      this.atMs = nowMs;
    }
  }

  clear(): void {
    this.times = 0;
    this.last = undefined;
  }
}

/** Limits the concurrent requests of one kind (loads, saves or alarm searches) to one store, and queues the rest. */
export class StoreQueue {
  readonly rate = new StoreRate();
  readonly failures = new FailureStreak();
  readonly #clock: Clock;
  readonly #progress: StoreProgress;
  readonly #maxRequests: number;
  readonly #window: StoreWindow;
  readonly #bytes: ByteBudget;
  readonly #backlog: StoreBacklog;
  /** The requests in flight, oldest first. */
  readonly #slots = new LinkedList<Slot>();
  #isTicking = false;
  #tickedAtMs = 0;
  /** Accumulated event loop lag of this node, which must not count as store latency. */
  #lagMs = 0;
  /** When the current burst of requests began. Cleared by the first reply or rejection. */
  #unansweredSinceMs: number | undefined;
  #answeredAtMs = Number.NEGATIVE_INFINITY;
  #answeredLateAtMs = Number.NEGATIVE_INFINITY;
  #sentAtMs = 0;

  constructor(clock: Clock, progress: StoreProgress, { storeBytes, storeRequests }: StoreLimits) {
    this.#clock = clock;
    this.#progress = progress;
    this.#maxRequests = storeRequests;
    this.#window = new StoreWindow(storeRequests);
    this.#bytes = new ByteBudget("storeBytes", storeBytes);
    this.#backlog = new StoreBacklog(this.#bytes, storeBytes / storeRequests);
  }

  get baseMs(): number {
    return this.#window.baseMs;
  }

  /** When the store last answered a request of this queue, on the monotonic clock. */
  get answeredAtMs(): number {
    return this.#answeredAtMs;
  }

  get isIdle(): boolean {
    return this.#slots.size === 0 && this.#backlog.length === 0;
  }

  /**
   * Estimates how much longer than `baseMs` a request will take. Zero unless the store is known to be saturated.
   *
   * @param position the queue position, for a request that is already waiting
   */
  delayMs(position?: number): number {
    const { perMs } = this.rate;
    if (perMs === undefined) return 0;
    return Math.max(0, (this.#backlog.ahead(position) + this.#slots.size + 1) / perMs - this.baseMs);
  }

  resume(job: StoreJob<unknown>): void {
    this.#backlog.resume(job);
  }

  /** Sends a request as soon as a slot is free. Resolves to undefined if it is no longer wanted by then. Never rejects. */
  submit<T>(job: StoreJob<T>): Promise<StoreResult<T> | undefined> {
    return new Promise((resolve) => {
      const nowMs = this.#nowMs();
      if (this.isIdle && !job.isRetry) this.#unansweredSinceMs = nowMs;
      if (!this.#isTicking) this.#tickLater(nowMs);
      this.#backlog.add({ job, sinceMs: this.#withoutLag(nowMs), resolve } as WaitingJob);
      // While the window is full, the next reply or tick prunes the backlog.
      if (this.#slots.size + 1 <= this.#window.size) this.#sendWaiting(nowMs);
    });
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ storeBytes: this.#bytes.used });
    gauges.holds({
      storeRequests: this.#slots.size,
      storeBytes: sumOf(this.#slots, ({ bytes }) => this.#backlog.chargedBytes(bytes)),
    });
  }

  #nowMs(): number {
    return monotonicNow(this.#clock);
  }

  /** Converts a time to a clock that pauses while a tick is overdue, which excludes event loop lag. */
  #withoutLag(nowMs: number): number {
    return Math.min(nowMs, this.#tickedAtMs + 2 * TICK_MS) - this.#lagMs;
  }

  #sendWaiting(nowMs: number, size = this.#window.size): void {
    // A store that is catching up after a stall probably still has the earlier attempts, so hold back retries.
    const isCatchingUp = nowMs - this.#answeredLateAtMs < PROBE_MS;
    while (this.#backlog.length > 0) {
      const { perMs } = this.rate;
      this.#backlog.prune(perMs === undefined ? nowMs : nowMs + this.#slots.size / perMs);
      if (this.#slots.size + 1 > size) return;
      const waiting = this.#backlog.take(
        isCatchingUp ? this.#withoutLag(nowMs) - MAX_RETRY_HOLD_MS : Number.POSITIVE_INFINITY,
      );
      if (waiting === undefined) return;
      this.#send(waiting, nowMs);
    }
  }

  #send({ job, resolve, sinceMs }: WaitingJob, sentAtMs: number): void {
    const progress = this.#progress;
    const slot: Slot = {
      older: undefined,
      newer: undefined,
      list: undefined,
      order: progress.next(),
      bytes: job.bytes(),
      sentAtMs,
      sinceMs,
      beganMs: this.#withoutLag(sentAtMs),
      load: { own: this.#slots.size + 1, all: progress.inFlight + 1 },
      freeAtMs: undefined,
    };
    this.#slots.push(slot);
    this.#bytes.take(this.#backlog.chargedBytes(slot.bytes));
    this.#sentAtMs = sentAtMs;
    progress.inFlight += 1;
    const stalledMs = (): number => this.#nowMs() - progress.lastBeforeMs(slot.order);
    startRequest(this.#clock, job.timeoutMs(), job, stalledMs, (result) => {
      const nowMs = this.#nowMs();
      // Resolve before sending more requests, because a late reply may make them unnecessary.
      resolve(result);
      this.failures.record(result, nowMs);
      if ("answer" in result) this.#answered(slot, nowMs);
      else if (result.late === undefined) this.#rejected(job, slot, nowMs);
      else {
        this.#expire(slot, nowMs);
        void result.late.then(() => this.#answeredLate(slot));
      }
      this.#sendWaiting(nowMs);
      if (!this.isIdle) return;
      this.rate.reset();
      if ("answer" in result) this.#window.idle();
    });
  }

  #answered(slot: Slot, nowMs: number): void {
    const { beganMs, load, sinceMs } = slot;
    const endedMs = this.#withoutLag(nowMs);
    const isBackedUp = this.#backlog.length > 0;
    this.#window.answered(endedMs - beganMs, load, isBackedUp ? this.#slots.size : 0);
    // Count the time in the queue only if there is still a backlog. Otherwise it merely shows that the window had to grow.
    this.rate.answered(endedMs - (isBackedUp ? sinceMs : beganMs) > 2 * this.baseMs + DELAYED_MS);
    this.#recordReply(slot, nowMs);
    this.#free(slot);
  }

  #answeredLate(slot: Slot): void {
    this.#answeredLateAtMs = this.#nowMs();
    this.#window.answeredLate();
    this.failures.clear();
    this.#recordReply(slot, this.#answeredLateAtMs);
  }

  #recordReply({ order }: Slot, nowMs: number): void {
    this.#progress.answered(order, nowMs);
    this.#answeredAtMs = nowMs;
    this.#unansweredSinceMs = undefined;
  }

  /** Keeps a rejected request's slot occupied briefly. Otherwise a store that rejects quickly would get the whole queue at once. */
  #rejected(job: StoreJob<unknown>, slot: Slot, nowMs: number): void {
    this.#unansweredSinceMs = undefined;
    // One object that keeps failing while others succeed says nothing about the load.
    if (job.isRetry && nowMs - this.#answeredAtMs < PROBE_MS) this.#free(slot);
    else {
      this.#window.rejected(this.#slots.size);
      slot.freeAtMs = nowMs + REJECTED_MS * this.#window.rejectedShare;
    }
  }

  #expire(slot: Slot, nowMs: number): void {
    if (this.#free(slot) && nowMs - this.#answeredAtMs >= PROBE_MS) this.#window.timedOut();
  }

  /** @returns true if the slot was still in use */
  #free(slot: Slot): boolean {
    if (!this.#slots.remove(slot)) return false;
    this.#bytes.release(this.#backlog.chargedBytes(slot.bytes));
    this.#progress.inFlight -= 1;
    return true;
  }

  #tickLater(fromMs: number): void {
    this.#isTicking = true;
    this.#tickedAtMs = fromMs;
    this.#clock.after(TICK_MS, () => this.#tick());
  }

  #tick(): void {
    const nowMs = this.#nowMs();
    const elapsedMs = Math.min(nowMs - this.#tickedAtMs, 2 * TICK_MS);
    this.#lagMs += nowMs - this.#tickedAtMs - elapsedMs;
    this.#tickedAtMs = nowMs;
    for (const slot of this.#slots) {
      if (slot.freeAtMs !== undefined && slot.freeAtMs <= nowMs) this.#free(slot);
      else if (this.#isLost(slot, nowMs)) this.#expire(slot, nowMs);
    }
    if (nowMs - (this.#unansweredSinceMs ?? nowMs) >= HIGH_LATENCY_MS && this.#backlog.length > 0) {
      this.#unansweredSinceMs = undefined;
      this.#window.expectHighLatency();
    }
    const silenceMs = Math.max(PROBE_MS, 2 * this.baseMs);
    const isSilent = nowMs - this.#answeredAtMs >= silenceMs;
    this.rate.tick(elapsedMs, this.baseMs);
    if (isSilent) this.rate.reset();
    this.#sendWaiting(nowMs);
    if (isSilent && nowMs - this.#sentAtMs >= silenceMs)
      this.#sendWaiting(nowMs, Math.min(this.#maxRequests, this.#slots.size + 1));
    this.#isTicking = false;
    if (!this.isIdle) this.#tickLater(nowMs);
  }

  /** True if a request should lose its slot. A retry has a longer deadline, but keeps its slot no longer than a first attempt. */
  #isLost({ bytes, order, sentAtMs }: Slot, nowMs: number): boolean {
    const sinceMs = nowMs - STORE_TIMEOUT_MS - transferMs(bytes);
    return sentAtMs <= sinceMs && this.#progress.lastBeforeMs(order) <= sinceMs;
  }
}
