import { type Cancel, type Clock, monotonicNow } from "../../kernel/clock.ts";
import { type BlockedCall, stillRunning } from "../../runtime/callbacks.ts";
import { CircleWatch, type Probe, type QueuedCall, type Waiting } from "../circles.ts";
import { NOT_STARTED } from "../messages.ts";
import type { ObjectId } from "../store.ts";
import { callbackName } from "../turn.ts";
import type { Activation } from "./activation/activation.ts";

/** An answer leaves so long before its caller's time is up, or that part of what is left: it has to arrive. */
const AHEAD_MS = 500;
const AHEAD_PART = 0.2;

/** When to answer at the latest, on the monotonic clock, if from `expiresAtMs` on nobody waits. */
export function answerBy(expiresAtMs: number, nowMs: number): number {
  return expiresAtMs - Math.min(AHEAD_MS, Math.max(0, expiresAtMs - nowMs) * AHEAD_PART);
}

/** What is to be done with an object when it runs, or when it cannot. */
export interface Errand extends QueuedCall {
  /** Undefined: no call waits for it. */
  readonly caller?: BlockedCall | undefined;
  /** On the monotonic clock: until then it has to be told something, for nobody will listen much longer. */
  readonly answerByMs?: number | undefined;
  /** Whether anybody still waits for it. */
  isAwaited(): boolean;
  perform(activation: Activation): void;
}

/** An object that is being started, and what waits for that. */
export class Starting implements Waiting {
  readonly id: ObjectId;
  readonly turns: Errand[] = [];
  readonly isQuiet = false;
  readonly isSettled = false;
  /** Resolves when it runs, or does not. */
  over: Promise<void> = Promise.resolve();
  /** Why its store has not given it so far. */
  failure: unknown;
  /** Set while `onStart` runs. */
  activation: Activation | undefined;
  readonly #clock: Clock;
  readonly #probe: Probe;
  #hook: { readonly name: string; readonly sinceMs: number } | undefined;
  #circles: CircleWatch | undefined;
  #tellAtMs = Number.POSITIVE_INFINITY;
  #cancel: Cancel | undefined;

  constructor(id: ObjectId, clock: Clock, probe: Probe) {
    this.id = id;
    this.#clock = clock;
    this.#probe = probe;
  }

  get asked(): Waiting["asked"] {
    return this.activation?.asked;
  }

  get isRunningHook(): boolean {
    return this.#hook !== undefined;
  }

  settled(): Promise<void> {
    return this.over;
  }

  /** The store has answered, and the start now waits for this hook of the definition. */
  enter(name: string): void {
    this.#hook = { name, sinceMs: this.#nowMs };
  }

  add(errand: Errand): void {
    this.turns.push(errand);
    if (errand.chain.length > 0) {
      this.#circles ??= new CircleWatch(this.#clock, this, this.#probe);
      this.#circles.watch();
    }
    const { answerByMs } = errand;
    if (answerByMs === undefined || answerByMs >= this.#tellAtMs) return;
    this.#cancel?.();
    this.#tellAtMs = answerByMs;
    this.#cancel = this.#clock.after(Math.max(0, answerByMs - this.#nowMs), () => this.#tell());
  }

  /** It runs, or does not: whoever waits is told now. */
  end(): void {
    this.#cancel?.();
    this.#circles?.stop();
  }

  /** Whoever cannot wait any longer learns that it has not begun, and why. */
  #tell(): void {
    this.#tellAtMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#nowMs;
    const hook =
      this.#hook && stillRunning(callbackName(this.id, this.#hook.name), nowMs - this.#hook.sinceMs);
    const slow = new Error(`The object has not started yet. ${hook ?? "Its store is slow."}`);
    const cause = hook === undefined ? (this.failure ?? slow) : slow;
    for (const errand of this.turns.splice(0)) {
      if (errand.answerByMs !== undefined && errand.answerByMs <= nowMs) errand.refuse([NOT_STARTED, cause]);
      else this.add(errand);
    }
  }

  get #nowMs(): number {
    return monotonicNow(this.#clock);
  }
}
