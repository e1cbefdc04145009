import type { ObjectId, ObjectStore } from "../../../src/features/objects/store.ts";
import { STORE_TIMEOUT_MS } from "../../../src/features/objects/stores/deadline.ts";
import { type Clock, pause } from "../../../src/kernel/clock.ts";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { SimulatedObjects } from "../../../src/testing/memory-objects.ts";

/** So much later may come what it is asked for: longer than anybody waits for the answer. */
const LATE_MS = 8_000;

/** Until somebody else has taken over what was just saved. */
const ROB_MS = 100;

/** Longer than the first deadline of a request, and shorter than the second. */
const CRAWL_MS = STORE_TIMEOUT_MS + 1_000;

const DETOURS = ["slow", "double", "rob", "hang", "crawl"] as const;
type Detour = (typeof DETOURS)[number];

export function isDetour(fault: string): fault is Detour {
  return DETOURS.some((detour) => detour === fault);
}

/** A store that is reached by a bad way: besides what it does wrong itself, requests come late, in another order, and twice. */
export class FarObjects implements ObjectStore {
  readonly store: SimulatedObjects;
  dueShards?: NonNullable<ObjectStore["dueShards"]>;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #onLate: (what: "claim" | "save") => void;
  readonly #detours = new Set<Detour>();

  /** @param onLate somebody else has the object by now */
  constructor(clock: Clock, random: Random, onLate: (what: "claim" | "save") => void) {
    this.#onLate = onLate;
    this.store = new SimulatedObjects(clock, random.fork("itself"));
    this.#clock = clock;
    this.#random = random;
  }

  /** From now on, until `heal()`. What is on its way by then still comes when it comes. */
  take(detour: Detour): void {
    this.#detours.add(detour);
  }

  heal(): void {
    this.#detours.clear();
    this.store.heal();
  }

  claim(...given: Parameters<ObjectStore["claim"]>): ReturnType<ObjectStore["claim"]> {
    return this.#bring(() => this.#noted("claim", this.store.claim(...given)));
  }

  save(...given: Parameters<ObjectStore["save"]>): ReturnType<ObjectStore["save"]> {
    return this.#bring(async () => {
      const answer = await this.#noted("save", this.store.save(...given));
      if (this.#detours.has("rob") && fraction(this.#random) < 0.3) {
        void pause(this.#clock, ROB_MS * fraction(this.#random) ** 3).then(() => this.#rob(given[0]));
        if (fraction(this.#random) < 0.5) throw new Error("The answer was lost.");
      }
      return answer;
    });
  }

  due(...given: Parameters<ObjectStore["due"]>): ReturnType<ObjectStore["due"]> {
    return this.#bring(() => this.store.due(...given));
  }

  /** Stores may have `dueShards`, or not. */
  listShards(): void {
    this.dueShards = (type, beforeMs) => this.#bring(() => this.store.dueShards(type, beforeMs));
  }

  /** Another owner, of whom nothing more is heard. */
  #rob(id: ObjectId): void {
    this.store.claim(id, undefined).catch(() => undefined);
  }

  async #noted<T>(what: "claim" | "save", asked: Promise<T>): Promise<T> {
    const answer = await asked;
    if (answer === "superseded") this.#onLate(what);
    return answer;
  }

  async #bring<T>(run: () => Promise<T>): Promise<T> {
    const isDoubled = this.#detours.has("double");
    if (this.#detours.has("hang")) return new Promise(() => undefined);
    if (this.#detours.has("crawl")) await pause(this.#clock, CRAWL_MS);
    if (this.#detours.has("slow")) await this.#late();
    const answer = run();
    // Never before: whoever is told that a save was refused could find it saved.
    if (isDoubled) void this.#again(answer, run).catch(() => undefined);
    return answer;
  }

  async #again<T>(first: Promise<T>, run: () => Promise<T>): Promise<void> {
    await first.catch(() => undefined);
    await this.#late();
    await run();
  }

  /** Mostly a little. */
  #late(): Promise<void> {
    return pause(this.#clock, LATE_MS * fraction(this.#random) ** 3);
  }
}
