import { BoundedQueue } from "../../../../kernel/collections/bounded-queue.ts";
import type { ByteBudget } from "../../../../kernel/memory/byte-budget.ts";
import type { StoreRequest } from "../../store.ts";
import type { StoreResult } from "./send-to-store.ts";

const LARGE_BYTES = 2 ** 20;
/** While other requests are waiting, only one in this many requests sent is a deferred one (whose callers have given up). */
const DEFERRED_EVERY = 10;

/** One attempt of a store request. Its functions are called when it reaches the front of the queue. */
export interface StoreJob<T> {
  readonly isRetry: boolean;
  /** The queue position, set by the backlog. Undefined if the request is not queued or is deferred. */
  position?: number | undefined;
  /** If this returns false, the request is dropped without being sent. */
  isWanted(): boolean;
  /** True if all callers will have given up by `atMs`. The request is then deferred, so that others are answered in time. */
  isAbandonedAt?(atMs: number): boolean;
  bytes(): number;
  timeoutMs(): number;
  send(request: StoreRequest): unknown;
  /** @throws for a malformed reply */
  read(reply: unknown): T;
}

export interface WaitingJob {
  readonly job: StoreJob<unknown>;
  readonly sinceMs: number;
  resolve(result: StoreResult<unknown> | undefined): void;
}

/** Holds the store requests that are waiting for a slot, and chooses which to send next. */
export class StoreBacklog {
  readonly #bytes: ByteBudget;
  readonly #smallBytes: number;
  /** These two queues alternate, so that retries and large requests do not hold up the ordinary ones. */
  // They need no limit of their own: each object has at most one live request, and an alarm search at most 64.
  readonly #ordinary = new BoundedQueue<WaitingJob>();
  readonly #slowLane = new BoundedQueue<WaitingJob>();
  readonly #deferred = new Map<StoreJob<unknown>, WaitingJob>();
  #taken = 0;
  /** Total number of requests removed from the two queues. */
  #dequeued = 0;

  /** @param smallBytes requests up to this size are exempt from the byte limit, because the limit on requests already bounds them */
  constructor(bytes: ByteBudget, smallBytes: number) {
    this.#bytes = bytes;
    this.#smallBytes = smallBytes;
  }

  get length(): number {
    return this.#queued() + this.#deferred.size;
  }

  /**
   * Returns what a request counts against the byte limit. Small ones count nothing, or a stream of them would starve a large one.
   */
  chargedBytes(bytes: number): number {
    return bytes <= this.#smallBytes ? 0 : bytes;
  }

  /** Estimates how many requests will be sent before the one at this queue position, or by default before a new request. */
  ahead(position?: number): number {
    const queued = position === undefined ? this.#queued() : Math.max(0, position - this.#dequeued);
    return queued + Math.min(this.#deferred.size, queued / (DEFERRED_EVERY - 1));
  }

  add(waiting: WaitingJob): void {
    const { job } = waiting;
    job.position = this.#dequeued + this.#queued();
    (job.isRetry || job.bytes() > LARGE_BYTES ? this.#slowLane : this.#ordinary).push(waiting);
  }

  /** Moves a deferred request back into its queue, because a caller is waiting for it again. */
  resume(job: StoreJob<unknown>): void {
    const waiting = this.#deferred.get(job);
    if (waiting === undefined) return;
    this.#deferred.delete(job);
    this.add(waiting);
  }

  /** Drops or defers requests at the front of the queues that no caller will need by the time they would be answered. */
  prune(answeredAtMs: number): void {
    this.#prune(this.#ordinary, answeredAtMs);
    this.#prune(this.#slowLane, answeredAtMs);
    if (this.#deferred.size === 0) return;
    for (const { job, resolve } of this.#deferred.values()) {
      if (job.isWanted()) return;
      this.#deferred.delete(job);
      resolve(undefined);
    }
  }

  /**
   * Removes and returns the next request to send. Call `prune` first.
   *
   * @param retriesFromMs retries queued at or after this time are held back
   */
  take(retriesFromMs: number): WaitingJob | undefined {
    const ordinary = this.#ordinary.peek();
    const head = this.#slowLane.peek();
    const slow = head?.job.isRetry === true && head.sinceMs >= retriesFromMs ? undefined : head;
    const deferred = this.#deferred.size === 0 ? undefined : this.#deferred.values().next().value;
    const queued = (this.#taken % 2 === 0 ? ordinary : slow) ?? ordinary ?? slow;
    let next = (this.#taken % DEFERRED_EVERY === 0 ? deferred : queued) ?? queued ?? deferred;
    if (next === undefined) return undefined;
    const bytes = next.job.bytes();
    if (bytes <= this.#smallBytes || this.#bytes.hasRoom(bytes)) this.#taken += 1;
    // The large request stays next in line, or other large ones would use up the room it is waiting for. Only small ones may
    // pass.
    else if (ordinary !== undefined && ordinary.job.bytes() <= this.#smallBytes) next = ordinary;
    else return undefined;
    if (next === deferred) this.#deferred.delete(next.job);
    else this.#shift(next === ordinary ? this.#ordinary : this.#slowLane);
    return next;
  }

  #queued(): number {
    return this.#ordinary.length + this.#slowLane.length;
  }

  #prune(queue: BoundedQueue<WaitingJob>, answeredAtMs: number): void {
    for (let head = queue.peek(); head !== undefined; head = queue.peek()) {
      if (!head.job.isWanted()) head.resolve(undefined);
      else if (head.job.isAbandonedAt?.(answeredAtMs) === true) this.#deferred.set(head.job, head);
      else return;
      this.#shift(queue);
    }
  }

  #shift(queue: BoundedQueue<WaitingJob>): void {
    const waiting = queue.shift();
    if (waiting !== undefined) waiting.job.position = undefined;
    this.#dequeued += 1;
  }
}
