import { BoundedQueue } from "../../../kernel/bounded-queue.ts";
import type { ByteBudget } from "../../../kernel/byte-budget.ts";
import type { StoreRequest } from "../../store.ts";
import type { StoreAnswer } from "./ask-store.ts";

const LARGE_BYTES = 2 ** 20;
/** While other requests wait, one of so many is a deferred one. */
const DEFERRED_EVERY = 10;
/** An object has at most one request that is wanted, and a search at most 64. */
const WAITING = { name: "maxObjects", items: Number.MAX_SAFE_INTEGER } as const;

/** One try of a request. Its functions are called when its turn comes. */
export interface StoreJob<T> {
  readonly isRetry: boolean;
  /** Set by the backlog while it waits, unless it is deferred. */
  place?: number | undefined;
  /** False: it is dropped without being sent. */
  isWanted(): boolean;
  /** Whether its callers will all have given up by that time. Then it is deferred, so that others are answered in time. */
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
  resolve(asked: StoreAnswer<unknown> | undefined): void;
}

/** The requests that wait for a slot, and which of them goes next. */
export class StoreBacklog {
  readonly #bytes: ByteBudget;
  readonly #smallBytes: number;
  /** These two take turns, so that objects that keep failing, or are large, do not hold up the others. */
  readonly #ordinary = new BoundedQueue<WaitingJob>(WAITING);
  readonly #troublesome = new BoundedQueue<WaitingJob>(WAITING);
  readonly #deferred = new Map<StoreJob<unknown>, WaitingJob>();
  #taken = 0;
  /** How many have left the two queues. */
  #dequeued = 0;

  /** @param smallBytes requests up to this size do not wait for room in `bytes`: the limit on their number bounds them */
  constructor(bytes: ByteBudget, smallBytes: number) {
    this.#bytes = bytes;
    this.#smallBytes = smallBytes;
  }

  get length(): number {
    return this.#queued + this.#deferred.size;
  }

  /** What a request counts against the byte limit. Small ones count nothing, or a stream of them would starve a large one. */
  counted(bytes: number): number {
    return bytes <= this.#smallBytes ? 0 : bytes;
  }

  /** About how many requests are sent before the one at that place. Default: before a new one. */
  ahead(place?: number): number {
    const queued = place === undefined ? this.#queued : Math.max(0, place - this.#dequeued);
    return queued + Math.min(this.#deferred.size, queued / (DEFERRED_EVERY - 1));
  }

  add(waiting: WaitingJob): void {
    const { job } = waiting;
    job.place = this.#dequeued + this.#queued;
    (job.isRetry || job.bytes() > LARGE_BYTES ? this.#troublesome : this.#ordinary).push(waiting);
  }

  /** A caller waits for it again. */
  resume(job: StoreJob<unknown>): void {
    const waiting = this.#deferred.get(job);
    if (waiting === undefined) return;
    this.#deferred.delete(job);
    this.add(waiting);
  }

  /** Drops or defers the oldest requests, as long as nobody needs them by the time that they would be answered. */
  prune(answeredAtMs: number): void {
    this.#prune(this.#ordinary, answeredAtMs);
    this.#prune(this.#troublesome, answeredAtMs);
    for (const { job, resolve } of this.#deferred.values()) {
      if (job.isWanted()) return;
      this.#deferred.delete(job);
      resolve(undefined);
    }
  }

  /**
   * Call `prune` first.
   *
   * @param retriesFromMs retries that have come since then are held back
   */
  take(retriesFromMs: number): WaitingJob | undefined {
    const ordinary = this.#ordinary.peek();
    const head = this.#troublesome.peek();
    const troublesome = head?.job.isRetry === true && head.sinceMs >= retriesFromMs ? undefined : head;
    const [deferred] = this.#deferred.size === 0 ? [] : this.#deferred.values();
    const queued = (this.#taken % 2 === 0 ? ordinary : troublesome) ?? ordinary ?? troublesome;
    let next = (this.#taken % DEFERRED_EVERY === 0 ? deferred : queued) ?? queued ?? deferred;
    if (next === undefined) return undefined;
    const bytes = next.job.bytes();
    if (bytes <= this.#smallBytes || this.#bytes.hasRoom(bytes)) this.#taken += 1;
    // It keeps its turn, or others would use up the room that it waits for.
    else if (ordinary !== undefined && ordinary.job.bytes() <= this.#smallBytes) next = ordinary;
    else return undefined;
    if (next === deferred) this.#deferred.delete(next.job);
    else this.#shift(next === ordinary ? this.#ordinary : this.#troublesome);
    return next;
  }

  get #queued(): number {
    return this.#ordinary.length + this.#troublesome.length;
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
    if (waiting !== undefined) waiting.job.place = undefined;
    this.#dequeued += 1;
  }
}
