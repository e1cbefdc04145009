import type { KeyPage, KeyQuery, ObjectId, ObjectRecord, ObjectStore } from "../features/objects/store.ts";
import { memoryObjects } from "../features/objects/stores/memory.ts";
import { fraction, type Random } from "../kernel/random.ts";
import { type Clock, pause } from "../kernel/time/clock.ts";
import { ProcessClock } from "./process-clock.ts";
import { currentProcess } from "./sandbox/process.ts";

/** The minimum and maximum latency of the store, in milliseconds. */
const DELAY_MS = [0.2, 5] as const;

type Fault = "stall" | "refuse" | "loseAnswers";

/** An object store in virtual time, shared by all nodes of a simulation. Injected faults last until `heal()`. */
export class SimulatedObjects implements ObjectStore {
  readonly #store = memoryObjects();
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #faults = new Set<Fault>();
  readonly #onFault: () => void;
  #resume: (() => void)[] = [];

  constructor(clock: Clock, random: Random, onFault = (): void => {}) {
    this.#onFault = onFault;
    this.#clock = clock;
    this.#random = random;
  }

  /** Makes requests hang until `heal()`. They are then all executed. */
  stall(): void {
    this.#faults.add("stall");
    this.#onFault();
  }

  /** Makes requests fail without being executed. */
  refuse(): void {
    this.#faults.add("refuse");
    this.#onFault();
  }

  /** Makes requests fail after being executed, as if the reply were lost. */
  loseAnswers(): void {
    this.#faults.add("loseAnswers");
    this.#onFault();
  }

  /** Ends the store's faults, and executes the stalled requests. */
  heal(): void {
    this.#faults.clear();
    this.#onFault();
    for (const resume of this.#resume.splice(0)) resume();
  }

  /** Like {@link ObjectStore.claim}, with the injected faults. */
  claim(...given: Parameters<ObjectStore["claim"]>): ReturnType<ObjectStore["claim"]> {
    return this.#execute(() => this.#store.claim(...given));
  }

  /** Like {@link ObjectStore.save}, with the injected faults. */
  save(...given: Parameters<ObjectStore["save"]>): ReturnType<ObjectStore["save"]> {
    return this.#execute(() => this.#store.save(...given));
  }

  /** Like {@link ObjectStore.due}, with the injected faults. */
  due(...given: Parameters<ObjectStore["due"]>): ReturnType<ObjectStore["due"]> {
    return this.#execute(() => this.#store.due(...given));
  }

  /** Like {@link ObjectStore.dueShards}, with the injected faults. */
  dueShards(type: string, beforeMs: number): Promise<readonly number[]> {
    return this.#execute(async () => (await this.#store.dueShards?.(type, beforeMs)) ?? []);
  }

  /** Like {@link ObjectStore.list}, with the injected faults. */
  list(type: string, query: KeyQuery): Promise<KeyPage> {
    return this.#execute(async () => (await this.#store.list?.(type, query)) ?? { keys: [] });
  }

  /** Like {@link ObjectStore.read}, with the injected faults. */
  read(id: ObjectId): Promise<ObjectRecord | undefined> {
    return this.#execute(async () => this.#store.read?.(id));
  }

  async #execute<T>(run: () => Promise<T>): Promise<T> {
    await this.#delay();
    if (this.#faults.has("refuse")) throw new Error("The simulated store refuses.");
    if (this.#faults.has("stall")) await new Promise<void>((resolve) => this.#resume.push(resolve));
    const answer = await run();
    await this.#delay();
    const caller = currentProcess()?.clock;
    if (caller instanceof ProcessClock && caller.isBusy)
      await new Promise<void>((resolve) => caller.read(resolve));
    if (this.#faults.has("loseAnswers")) throw new Error("The answer of the simulated store was lost.");
    return answer;
  }

  #delay(): Promise<void> {
    const [min, max] = DELAY_MS;
    return pause(this.#clock, min + fraction(this.#random) * (max - min));
  }
}
