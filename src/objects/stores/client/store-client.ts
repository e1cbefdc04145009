import type { Clock } from "../../../kernel/clock.ts";
import { doubled, fraction, type Growing, type Random } from "../../../kernel/random.ts";
import type { ObjectStore } from "../../store.ts";
import { StoreProgress } from "./progress.ts";
import { type StoreLimits, StoreQueue } from "./queue.ts";

/**
 * The share of a caller's spare time that the queues may take. A burst may use nearly all of it. Under sustained overload a longer
 * queue gains nothing, and each error of the estimate would make calls late.
 */
const QUEUE_SHARE = { burst: 0.95, overload: 0.7 } as const;

/** What a new call has to wait for. */
export interface StoreNeeds {
  readonly load: boolean;
  readonly save: boolean;
  /** Set if it would share a save that is queued already. */
  readonly savePlace: number | undefined;
  /** The store has loaded its object for it, which a refusal would waste. */
  readonly hasWaited: boolean;
}

/** One node's access to one store, shared by all object types that use it. Each kind of request has its own queue, so none starves. */
export class StoreClient {
  readonly store: ObjectStore;
  readonly loads: StoreQueue;
  readonly saves: StoreQueue;
  readonly searches: StoreQueue;
  readonly #random: Random;

  /** @param loadBytes how much of the memory for objects their loads may take */
  constructor(
    store: ObjectStore,
    clock: Clock,
    random: Random,
    limits: StoreLimits,
    loadBytes = limits.storeBytes,
  ) {
    const progress = new StoreProgress();
    this.store = store;
    this.loads = new StoreQueue(clock, progress, {
      storeRequests: limits.storeRequests,
      storeBytes: Math.min(limits.storeBytes, loadBytes),
    });
    this.saves = new StoreQueue(clock, progress, limits);
    this.searches = new StoreQueue(clock, progress, limits);
    this.#random = random;
  }

  /** Whether calls may have to be refused. */
  get isSaturated(): boolean {
    return this.loads.rate.perMs !== undefined || this.saves.rate.perMs !== undefined;
  }

  /** From half of the doubled time to all of it, so that requests that failed together do not return together. */
  backoffMs(times: Growing, failures: number): number {
    return (doubled(times, failures) * (1 + fraction(this.#random))) / 2;
  }

  /** Whether a new call can be answered in the time that its caller has left. If not, it counts as refused. */
  admit(remainingMs: number, { hasWaited, load, save, savePlace }: StoreNeeds): boolean {
    const { loads, saves } = this;
    const delayMs = (load ? loads.delayMs() : 0) + (save ? saves.delayMs(savePlace) : 0);
    const spareMs = remainingMs - (load ? loads.baseMs : 0) - (save ? saves.baseMs : 0);
    const isOverloaded = !hasWaited && (loads.rate.isOverloaded || saves.rate.isOverloaded);
    if (delayMs === 0 || delayMs <= spareMs * QUEUE_SHARE[isOverloaded ? "overload" : "burst"]) return true;
    if (load) loads.rate.refused();
    if (save) saves.rate.refused();
    return false;
  }
}
