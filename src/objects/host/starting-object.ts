import { type Cancel, type Clock, monotonicNow } from "../../kernel/clock.ts";
import { type BlockedCall, stillRunningMessage } from "../../runtime/callbacks.ts";
import type { RoundTrips } from "../../runtime/round-trips.ts";
import type { Span } from "../../runtime/tracer.ts";
import {
  type CycleProbe,
  DeadlockDetector,
  type QueuedCall,
  type WaitGraphNode,
} from "../deadlock-detector.ts";
import { type ObjectMemory, STUCK_MS } from "../memory.ts";
import { type HostReply, NOT_STARTED } from "../messages.ts";
import type { ObjectId } from "../store.ts";
import { callbackName, isForOnStop } from "../turn.ts";
import type { Activation } from "./activation/activation.ts";

/**
 * A reply is sent this long before the caller's timeout, or this fraction of the remaining time if less, so that it arrives in
 * time.
 */
const REPLY_MARGIN_MS = 500;
const REPLY_MARGIN_SHARE = 0.2;
/**
 * A distant caller's timeout began before its call arrived, and the reply must travel back. So the margin is at least this many
 * round trips, up to this fraction of the remaining time.
 */
const DISTANT_MARGIN = { roundTrips: 1.25, share: 0.5 } as const;

/** The time that a start needs after it has found room. It counts as at most a quarter of the time that the start can wait. */
const URGENT_MS = 500;

/** Returns the latest time to reply before the caller times out, on the monotonic clock. */
export function replyDeadline(
  { expiresAtMs, node }: BlockedCall,
  roundTrips: RoundTrips,
  nowMs: number,
): number {
  const leftMs = Math.max(0, expiresAtMs - nowMs);
  const travelMs = node === undefined ? 0 : DISTANT_MARGIN.roundTrips * roundTrips.to(node);
  const nearMarginMs = Math.min(REPLY_MARGIN_MS, leftMs * REPLY_MARGIN_SHARE);
  return expiresAtMs - Math.max(nearMarginMs, Math.min(travelMs, leftMs * DISTANT_MARGIN.share));
}

/** A request for an object. It is performed once the object is running, or refused if the object cannot start. */
export interface PendingRequest extends QueuedCall {
  /** Undefined if no caller is waiting for a reply. */
  readonly caller?: BlockedCall | undefined;
  /** The latest time to reply before the caller times out, on the monotonic clock. */
  readonly answerByMs?: number | undefined;
  readonly span?: Span | undefined;
  readonly isForOnStop?: boolean;
  /** True if the request is still needed. */
  isAwaited(): boolean;
  perform(activation: Activation): void;
}

/** An object that is starting, with the requests that are waiting for it. */
export class StartingObject implements WaitGraphNode {
  readonly id: ObjectId;
  readonly turns: PendingRequest[] = [];
  readonly isQuiet = false;
  readonly isSettled = false;
  /** Resolves when the start has succeeded or failed. */
  completion: Promise<void> = Promise.resolve();
  /** The store's last error while loading the object. */
  failure: unknown;
  /** Set while the start waits for memory: the reply for callers that cannot wait any longer. */
  noRoom: HostReply | undefined;
  /** Set while `onStart` runs. */
  activation: Activation | undefined;
  /** When the latest request arrived, on the monotonic clock. */
  requestedAtMs = 0;
  readonly #clock: Clock;
  readonly #probe: CycleProbe;
  readonly #memory: ObjectMemory;
  #hook: { readonly name: string; readonly sinceMs: number } | undefined;
  #deadlocks: DeadlockDetector | undefined;
  #nextExpiryMs = Number.POSITIVE_INFINITY;
  #cancel: Cancel | undefined;
  #fullSinceMs: number | undefined;
  #reservedBytes = 0;
  #cancelRelease: Cancel | undefined;

  constructor(id: ObjectId, clock: Clock, probe: CycleProbe, memory: ObjectMemory) {
    this.id = id;
    this.#memory = memory;
    this.#clock = clock;
    this.#probe = probe;
  }

  get outgoingCalls(): WaitGraphNode["outgoingCalls"] {
    return this.activation?.outgoingCalls;
  }

  get isRunningHook(): boolean {
    return this.#hook !== undefined;
  }

  settled(): Promise<void> {
    return this.completion;
  }

  get isForOnStop(): boolean {
    return this.turns.some(isForOnStop);
  }

  /** True if the start has been short of memory for so long that a stopping object may be waiting for it. */
  get isStuck(): boolean {
    this.#fullSinceMs ??= this.#nowMs;
    return this.#nowMs - this.#fullSinceMs >= STUCK_MS;
  }

  /** Sets the memory that is kept free for the object until its activation is counted. */
  reserve(bytes: number): void {
    this.#cancelRelease?.();
    this.#cancelRelease = undefined;
    if (bytes !== this.#reservedBytes) this.#memory.reserve(bytes - this.#reservedBytes);
    this.#reservedBytes = bytes;
  }

  /** Ends the reservation soon. An async hook may be waiting for another start, which the reservations of a burst would block. */
  limitReservation(): void {
    if (this.#reservedBytes > 0) this.#cancelRelease ??= this.#clock.after(STUCK_MS, () => this.reserve(0));
  }

  /** True if a waiting call is about to be refused. */
  get isUrgent(): boolean {
    this.#fullSinceMs ??= this.#nowMs;
    const expiryMs = this.#nextExpiryMs;
    return expiryMs - this.#nowMs < Math.min(URGENT_MS, (expiryMs - this.#fullSinceMs) / 4);
  }

  /** Records which hook of the definition the start is waiting for, now that the store has replied. */
  enterHook(name: string): void {
    this.#hook = { name, sinceMs: this.#nowMs };
  }

  add(request: PendingRequest): void {
    this.requestedAtMs = this.#nowMs;
    this.#enqueue(request);
  }

  #enqueue(request: PendingRequest): void {
    this.turns.push(request);
    if (request.chain.length > 0) {
      this.#deadlocks ??= new DeadlockDetector(this.#clock, this, this.#probe);
      this.#deadlocks.watch();
    }
    const { answerByMs } = request;
    if (answerByMs === undefined || answerByMs >= this.#nextExpiryMs) return;
    this.#cancel?.();
    this.#nextExpiryMs = answerByMs;
    this.#cancel = this.#clock.after(Math.max(0, answerByMs - this.#nowMs), () => this.#rejectExpired());
  }

  /** Frees the timers and the reservation once the start is over. The table then handles the waiting requests. */
  end(): void {
    this.#cancel?.();
    this.#deadlocks?.stop();
    this.reserve(0);
  }

  /** Refuses the requests that are about to time out, with the reason why the object has not started. */
  #rejectExpired(): void {
    this.#nextExpiryMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#nowMs;
    const hook =
      this.#hook && stillRunningMessage(callbackName(this.id, this.#hook.name), nowMs - this.#hook.sinceMs);
    const slow = new Error(`The object has not started yet. ${hook ?? "Its store is slow."}`);
    const cause = hook === undefined ? (this.failure ?? slow) : slow;
    for (const request of this.turns.splice(0)) {
      if (request.answerByMs !== undefined && request.answerByMs <= nowMs)
        request.refuse(this.noRoom ?? [NOT_STARTED, cause]);
      else this.#enqueue(request);
    }
  }

  get #nowMs(): number {
    return monotonicNow(this.#clock);
  }
}
