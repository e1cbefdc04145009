import { type BackoffRange, exponentialBackoff, fraction, type Random } from "../../../../kernel/random.ts";
import type { Gauges } from "../../../../kernel/telemetry/gauges.ts";
import { type Clock, pause } from "../../../../kernel/time/clock.ts";
import { MissedDeadlines } from "../../../../runtime/overload/missed-deadlines.ts";
import type { ObjectStore, StoreRequest } from "../../store.ts";
import { CachedCheck } from "../cached-check.ts";
import { claimLocation, DEFAULT_LOCATION } from "../owner.ts";
import { StoreProgress } from "./progress.ts";
import { type StoreLimits, StoreQueue } from "./queue.ts";
import { readTimeoutMs } from "./send-to-store.ts";

/**
 * The share of a caller's spare time that the queues may take. A burst may use nearly all of it. Under sustained overload a longer
 * queue gains nothing, and each error of the estimate would make calls late.
 */
const QUEUE_SHARE = { burst: 0.95, overload: 0.7 } as const;
/** Hosts that claim a location together supersede each other's claims until they pause for different times. */
const OWNER_RETRY_MS = { first: 20, last: 1_000 } as const;

/** The store operations that a new call would have to wait for. */
export interface StoreNeeds {
  readonly load: boolean;
  readonly save: boolean;
  /** The queue position of an already queued save that the call would share. */
  readonly savePlace: number | undefined;
  /** True if the object was already loaded for this call, so that a refusal would waste the load. */
  readonly hasWaited: boolean;
}

/** One node's access to one store, shared by all object types that use it. Each kind of request has its own queue, so none starves. */
export class StoreClient {
  readonly store: ObjectStore;
  /** Knows the node's stalls, which must not count against the store. */
  readonly clock: Clock;
  readonly loads: StoreQueue;
  readonly saves: StoreQueue;
  readonly searches: StoreQueue;
  /** The calls that have timed out while they waited for this store. */
  readonly missed = new MissedDeadlines();
  /** The types that this node has hosted with the store, if it is a built-in one. */
  readonly types = new Set<string>();
  readonly #random: Random;
  readonly #progress = new StoreProgress();
  readonly #owner: CachedCheck | undefined;

  /** @param loadBytes the part of the object memory that loads in flight may use */
  constructor(
    store: ObjectStore,
    clock: Clock,
    random: Random,
    limits: StoreLimits,
    loadBytes = limits.storeBytes,
    cluster = "",
  ) {
    const progress = this.#progress;
    this.store = store;
    this.clock = clock;
    this.loads = new StoreQueue(clock, progress, {
      storeRequests: limits.storeRequests,
      storeBytes: Math.min(limits.storeBytes, loadBytes),
    });
    this.saves = new StoreQueue(clock, progress, limits);
    this.searches = new StoreQueue(clock, progress, limits);
    this.#random = random;
    // A user's proxy may return a function for every property.
    if (typeof Reflect.get(store, DEFAULT_LOCATION) !== "string") return;
    this.#owner = new CachedCheck(async (request) => {
      for (let tries = 0; !(await claimLocation(store, cluster, request)); tries += 1) {
        await pause(clock, this.backoffMs(OWNER_RETRY_MS, tries), request.signal);
        request.signal.throwIfAborted();
      }
    });
  }

  /** Sends a request, unless the store belongs to another cluster. Only the node's first requests wait for that check. */
  ifOwned(request: StoreRequest, send: (request: StoreRequest) => unknown): unknown {
    return this.#owner?.ensure(request)?.then(() => send(request)) ?? send(request);
  }

  /** True if the store is at its capacity, so that calls may have to be refused. */
  get isSaturated(): boolean {
    return this.loads.rate.perMs !== undefined || this.saves.rate.perMs !== undefined;
  }

  /** When the store last answered any request, on the monotonic clock. */
  get answeredAtMs(): number {
    return Math.max(this.loads.answeredAtMs, this.saves.answeredAtMs, this.searches.answeredAtMs);
  }

  /** Queues a read that claims nothing. It does not use the queue of loads, where it would make the host refuse calls. */
  search<T>(
    ask: (request: StoreRequest) => unknown,
    read: (reply: unknown) => T,
    isWanted: () => boolean,
    timeouts = 0,
    limitMs = readTimeoutMs(timeouts),
  ) {
    const timeoutMs = (): number => limitMs;
    const send = (request: StoreRequest): unknown => this.ifOwned(request, ask);
    return this.searches.submit({ isRetry: timeouts > 0, isWanted, bytes: () => 0, timeoutMs, send, read });
  }

  /** Returns an exponential backoff with jitter (50% to 100%), so that requests that failed together do not retry together. */
  backoffMs(times: BackoffRange, failures: number): number {
    return (exponentialBackoff(times, failures) * (1 + fraction(this.#random))) / 2;
  }

  /** True if the estimate says that a new call would be answered before its caller times out. */
  isInTime(remainingMs: number, { hasWaited, load, save, savePlace }: StoreNeeds): boolean {
    const { loads, saves } = this;
    const delayMs = (load ? loads.delayMs() : 0) + (save ? saves.delayMs(savePlace) : 0);
    const spareMs = remainingMs - (load ? loads.baseMs : 0) - (save ? saves.baseMs : 0);
    const isOverloaded = !hasWaited && (loads.rate.isOverloaded || saves.rate.isOverloaded);
    return delayMs === 0 || delayMs <= spareMs * QUEUE_SHARE[isOverloaded ? "overload" : "burst"];
  }

  countRefusal({ load, save }: StoreNeeds): void {
    if (load) this.loads.rate.refused();
    if (save) this.saves.rate.refused();
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ storeRequests: this.#progress.inFlight });
    for (const queue of [this.loads, this.saves, this.searches]) queue.readGauges(gauges);
  }
}
