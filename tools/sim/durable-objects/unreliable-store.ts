import type { ObjectId, ObjectStore } from "../../../src/features/objects/store.ts";
import { STORE_TIMEOUT_MS } from "../../../src/features/objects/stores/deadline.ts";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { type Clock, pause } from "../../../src/kernel/time/clock.ts";
import { SimulatedObjects } from "../../../src/testing/memory-objects.ts";

/** The maximum delay of a store request. Longer than any caller waits for the reply. */
const MAX_REQUEST_DELAY_MS = 8_000;

/** The maximum time between a save and the simulated takeover by another owner. */
const MAX_OWNERSHIP_TAKEOVER_DELAY_MS = 100;

/** Longer than the timeout of a store request's first attempt, and shorter than that of the second. */
const SLOW_REQUEST_DELAY_MS = STORE_TIMEOUT_MS + 1_000;

const STORE_NETWORK_FAULTS = ["slow", "double", "rob", "hang", "crawl"] as const;
type StoreNetworkFault = (typeof STORE_NETWORK_FAULTS)[number];

export function isStoreNetworkFault(fault: string): fault is StoreNetworkFault {
  return STORE_NETWORK_FAULTS.some((networkFault) => networkFault === fault);
}

/**
 * An object store behind an unreliable network: in addition to the store's own faults, requests are delayed, reordered
 * and duplicated.
 */
export class UnreliableObjectStore implements ObjectStore {
  readonly underlyingStore: SimulatedObjects;
  dueShards?: NonNullable<ObjectStore["dueShards"]>;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #onOwnershipLost: (what: "claim" | "save") => void;
  readonly #activeFaults = new Set<StoreNetworkFault>();

  /** @param onSuperseded called when a request is rejected because the object has a newer owner */
  constructor(clock: Clock, random: Random, onSuperseded: (what: "claim" | "save") => void) {
    this.#onOwnershipLost = onSuperseded;
    this.underlyingStore = new SimulatedObjects(clock, random.fork("itself"));
    this.#clock = clock;
    this.#random = random;
  }

  /** Enables a fault until `heal()` is called. Requests that are already delayed by then stay delayed. */
  enableFault(networkFault: StoreNetworkFault): void {
    this.#activeFaults.add(networkFault);
  }

  clearFaults(): void {
    this.#activeFaults.clear();
    this.underlyingStore.heal();
  }

  claim(...args: Parameters<ObjectStore["claim"]>): ReturnType<ObjectStore["claim"]> {
    return this.#deliverRequest(() =>
      this.#reportIfOwnershipLost("claim", this.underlyingStore.claim(...args)),
    );
  }

  save(...args: Parameters<ObjectStore["save"]>): ReturnType<ObjectStore["save"]> {
    return this.#deliverRequest(async () => {
      const answer = await this.#reportIfOwnershipLost("save", this.underlyingStore.save(...args));
      if (this.#activeFaults.has("rob") && fraction(this.#random) < 0.3) {
        void pause(this.#clock, MAX_OWNERSHIP_TAKEOVER_DELAY_MS * fraction(this.#random) ** 3).then(() =>
          this.#stealObjectOwnership(args[0]),
        );
        if (fraction(this.#random) < 0.5) throw new Error("The answer was lost.");
      }
      return answer;
    });
  }

  due(...args: Parameters<ObjectStore["due"]>): ReturnType<ObjectStore["due"]> {
    return this.#deliverRequest(() => this.underlyingStore.due(...args));
  }

  /** Adds the optional `dueShards` method to this store. */
  addDueShardsMethod(): void {
    this.dueShards = (type, beforeMs) =>
      this.#deliverRequest(() => this.underlyingStore.dueShards(type, beforeMs));
  }

  /** Claims the object as another owner, which then never uses it. */
  #stealObjectOwnership(id: ObjectId): void {
    this.underlyingStore.claim(id, undefined).catch(() => undefined);
  }

  async #reportIfOwnershipLost<T>(what: "claim" | "save", request: Promise<T>): Promise<T> {
    const answer = await request;
    if (answer === "superseded") this.#onOwnershipLost(what);
    return answer;
  }

  async #deliverRequest<T>(run: () => Promise<T>): Promise<T> {
    const isDuplicated = this.#activeFaults.has("double");
    if (this.#activeFaults.has("hang")) return new Promise(() => undefined);
    if (this.#activeFaults.has("crawl")) await pause(this.#clock, SLOW_REQUEST_DELAY_MS);
    if (this.#activeFaults.has("slow")) await this.#sleepRandomTime();
    const answer = run();
    // Send the duplicate only after the original. Otherwise a save could be reported as rejected although it was
    // stored.
    if (isDuplicated) void this.#deliverDuplicateRequest(answer, run).catch(() => undefined);
    return answer;
  }

  async #deliverDuplicateRequest<T>(first: Promise<T>, run: () => Promise<T>): Promise<void> {
    await first.catch(() => undefined);
    await this.#sleepRandomTime();
    await run();
  }

  /** Waits for a random delay that is usually short. */
  #sleepRandomTime(): Promise<void> {
    return pause(this.#clock, MAX_REQUEST_DELAY_MS * fraction(this.#random) ** 3);
  }
}
