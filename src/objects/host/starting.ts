import { type Cancel, type Clock, monotonicNow } from "../../kernel/clock.ts";
import { type BlockedCall, stillRunning } from "../../runtime/callbacks.ts";
import { CircleWatch, type Probe, type QueuedCall, type Waiting } from "../circles.ts";
import { NOT_STARTED } from "../messages.ts";
import type { ObjectId } from "../store.ts";
import { callbackName } from "../turn.ts";
import type { Activation } from "./activation/activation.ts";

/**
 * A reply is sent this long before the caller's timeout, or this fraction of the remaining time if less, so that it arrives in
 * time.
 */
const AHEAD_MS = 500;
const AHEAD_PART = 0.2;

/** Returns the latest time to reply to a caller that times out at `expiresAtMs`, on the monotonic clock. */
export function answerBy(expiresAtMs: number, nowMs: number): number {
  return expiresAtMs - Math.min(AHEAD_MS, Math.max(0, expiresAtMs - nowMs) * AHEAD_PART);
}

/** A request for an object. It is performed once the object is running, or refused if the object cannot start. */
export interface Errand extends QueuedCall {
  /** Undefined if no caller is waiting for a reply. */
  readonly caller?: BlockedCall | undefined;
  /** The latest time to reply before the caller times out, on the monotonic clock. */
  readonly answerByMs?: number | undefined;
  /** True if the request is still needed. */
  isAwaited(): boolean;
  perform(activation: Activation): void;
}

/** An object that is starting, with the requests that are waiting for it. */
export class Starting implements Waiting {
  readonly id: ObjectId;
  readonly turns: Errand[] = [];
  readonly isQuiet = false;
  readonly isSettled = false;
  /** Resolves when the start has succeeded or failed. */
  over: Promise<void> = Promise.resolve();
  /** The store's last error while loading the object. */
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

  /** Records which hook of the definition the start is waiting for, now that the store has replied. */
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

  /** Stops the timers once the start has succeeded or failed. The table then handles the waiting requests. */
  end(): void {
    this.#cancel?.();
    this.#circles?.stop();
  }

  /** Refuses the requests that are about to time out, with the reason why the object has not started. */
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
