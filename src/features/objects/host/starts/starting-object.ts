import { type Cancel, type Clock, monotonicNow, pause } from "../../../../kernel/time/clock.ts";
import { type BlockedCall, stillRunningMessage } from "../../../../runtime/callbacks/callbacks.ts";
import type { RoundTrips } from "../../../../runtime/waiting/round-trips.ts";
import { type CycleProbe, DeadlockDetector, type WaitGraphNode } from "../../deadlock-detector.ts";
import type { ObjectMemory } from "../../eviction/object-memory.ts";
import type { ObjectStart } from "../../eviction/waiting-starts.ts";
import { type HostReply, MOVED, NOT_STARTED } from "../../messages.ts";
import { textOfKey } from "../../shards.ts";
import type { ObjectId } from "../../store.ts";
import { isDamage } from "../../stores/damage.ts";
import { StoreTimeoutError } from "../../stores/deadline.ts";
import { callbackName, isForOnStop, type Turn } from "../../turn.ts";
import { type QueuedCall, TurnQueue } from "../../turn-queue.ts";
import type { Activation } from "../activation/activation.ts";
import type { Loader } from "../activation/loader.ts";
import { OBJECT_BYTES } from "../activation/memory-account.ts";
import type { Backoff } from "./failed-starts.ts";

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
/** A start is overdue after this part of the time that its callers can wait for memory. The rest is for slow stops. */
const OVERDUE_SHARE = 1 / 16;
/** Stops that take less than this hold up no start. */
const SLOW_STOP_MS = 100;
/** A state may be this many times as large as expected before its start must find room again. */
const SIZE_TOLERANCE = 9 / 8;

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
export interface PendingRequest extends QueuedCall, Pick<Turn, "isAwaited" | "isSend"> {
  /** The latest time to reply before the caller times out, on the monotonic clock. */
  answerByMs?: number | undefined;
  /**
   * Set for a one-way message without a timeout. It competes for memory like a call with this timeout, but outlasts a slow store
   * or hook.
   */
  readonly renewalMs?: number | undefined;
  isForOnStop?: boolean;
  perform(activation: Activation): void;
}

/** What all starts of one type share. */
export interface StartContext {
  readonly clock: Clock;
  readonly probe: CycleProbe;
  readonly memory: ObjectMemory;
  /** True if the node drains, or the host leaves without a successor. */
  isLeaving?(): boolean;
  hasOnStop: boolean;
  readonly loader: Loader | undefined;
  /** Since when some object of the type has always been stopping. */
  stoppingSinceMs: number | undefined;
  /** Returns a refusal if sends that wait for failing starts would leave too little room for healthy objects. */
  refusalOfSends?(freesSlot: boolean): HostReply | undefined;
}

/** An object that is starting, with the requests that are waiting for it. */
export class StartingObject implements WaitGraphNode, ObjectStart {
  readonly id: ObjectId;
  readonly turns = new TurnQueue<PendingRequest>();
  readonly isQuiet = false;
  readonly isSettled = false;
  /** Resolves when the start has succeeded or failed. */
  completion: Promise<void> = Promise.resolve();
  /** True once the start is over, or the table has dropped it. */
  hasEnded = false;
  /** The store's last error while loading the object. In a backoff, the error of the last start. */
  failure: unknown;
  /** Set while the start waits for memory: the reply for callers that cannot wait any longer. */
  noRoom: HostReply | undefined;
  /** Set while `onStart` runs. */
  activation: Activation | undefined;
  /** Set if the slot only holds one-way messages until the object may start again. Aborting it ends that wait. */
  backoff: AbortController | undefined;
  reservedBytes = 0;
  /** When the latest request arrived, on the monotonic clock. */
  #requestedAtMs = 0;
  /** The memory that the object needs, if an earlier attempt has shown that. Otherwise 0. */
  #knownBytes = 0;
  readonly #context: StartContext;
  #hook: { readonly name: string; readonly sinceMs: number } | undefined;
  #deadlocks: DeadlockDetector | undefined;
  #nextExpiryMs = Number.POSITIVE_INFINITY;
  #cancel: Cancel | undefined;
  #fullSinceMs: number | undefined;
  #reservedForHookBytes = 0;

  constructor(id: ObjectId, context: StartContext) {
    this.id = id;
    this.#context = context;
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

  get type(): string {
    return this.id.type;
  }

  get hasOnStop(): boolean {
    return this.#context.hasOnStop;
  }

  name(): string {
    return `${this.id.type} ${textOfKey(this.id.key)}`;
  }

  isAwaited(): boolean {
    return this.turns.some((request) => request.isAwaited());
  }

  requestedAtMs(): number {
    return this.#requestedAtMs;
  }

  expectedBytes(): number {
    return Math.max(this.#knownBytes, this.#context.loader?.expectedBytes ?? 0);
  }

  isForOnStop(): boolean {
    return this.turns.some(isForOnStop);
  }

  markForOnStop(): void {
    for (const request of this.turns) request.isForOnStop = true;
  }

  isBehindOwnType(): boolean {
    return this.#nowMs() - (this.#context.stoppingSinceMs ?? this.#nowMs()) >= SLOW_STOP_MS;
  }

  isNewerThanStops(): boolean {
    return this.#requestedAtMs > (this.#context.stoppingSinceMs ?? 0);
  }

  isNested(): boolean {
    return this.turns.some(({ chain }) => chain.length > 0);
  }

  /** Sets the memory that is kept free for the object until its activation is counted. */
  reserve(bytes: number): void {
    this.#context.memory.reservedForHooksBytes -= this.#reservedForHookBytes;
    this.#reservedForHookBytes = 0;
    if (bytes !== this.reservedBytes) this.#context.memory.reserve(bytes - this.reservedBytes);
    this.reservedBytes = bytes;
  }

  /** Records that `state()` or `upgrade()` is async. It may be waiting for another start. */
  awaitHook(): void {
    this.#reservedForHookBytes = this.reservedBytes;
    this.#context.memory.reservedForHooksBytes += this.reservedBytes;
  }

  /**
   * The size of a state from a hook may be unknown until a whole burst has begun. If it is larger than expected and has no
   * room, it is dropped, and the start is repeated with the right size. That happens only once, so that every start ends.
   */
  mustRepeat(stateBytes: number, recordBytes: number): boolean {
    if (this.#knownBytes > 0 || this.reservedBytes === 0) return false;
    const bytes = OBJECT_BYTES + stateBytes;
    if (bytes <= (this.reservedBytes + recordBytes) * SIZE_TOLERANCE) return false;
    this.reserve(0);
    if (this.#context.memory.starts.hasRoomFor(this)) {
      this.reserve(bytes);
      return false;
    }
    this.#knownBytes = bytes;
    this.#hook = undefined;
    return true;
  }

  isOverdue(): boolean {
    const sinceMs = Math.min(this.#requestedAtMs, this.#fullSinceMs ?? this.#nowMs());
    return this.#nowMs() - sinceMs > (this.#nextExpiryMs - sinceMs) * OVERDUE_SHARE;
  }

  isUrgent(): boolean {
    this.#fullSinceMs ??= this.#nowMs();
    const expiryMs = this.#nextExpiryMs;
    return expiryMs - this.#nowMs() < Math.min(URGENT_MS, (expiryMs - this.#fullSinceMs) / 4);
  }

  /** Records which hook of the definition the start is waiting for, now that the store has replied. */
  enterHook(name: string): void {
    this.#hook = { name, sinceMs: this.#nowMs() };
  }

  waitOut({ cause, remainingMs }: Backoff): Promise<void> {
    this.failure = cause;
    this.backoff = new AbortController();
    return pause(this.#context.clock, remainingMs, this.backoff.signal);
  }

  add(request: PendingRequest): void {
    this.#requestedAtMs = this.#nowMs();
    if (request.renewalMs !== undefined) request.answerByMs = this.#requestedAtMs + request.renewalMs;
    this.#enqueue(request);
  }

  #enqueue(request: PendingRequest): void {
    this.turns.push(request);
    if (request.chain.length > 0) {
      this.#deadlocks ??= new DeadlockDetector(this.#context.clock, this, this.#context.probe);
      this.#deadlocks.watch();
    }
    const { answerByMs } = request;
    if (answerByMs === undefined || answerByMs >= this.#nextExpiryMs) return;
    this.#cancel?.();
    this.#nextExpiryMs = answerByMs;
    this.#cancel = this.#context.clock.after(Math.max(0, answerByMs - this.#nowMs()), () =>
      this.#rejectExpired(),
    );
  }

  /** Frees the timers and the reservation once the start is over. The table then handles the waiting requests. */
  end(): void {
    this.hasEnded = true;
    this.backoff?.abort();
    this.#cancel?.();
    this.#deadlocks?.stop();
    this.reserve(0);
  }

  /** Refuses the requests that are about to time out, with the reason why the object has not started. */
  #rejectExpired(): void {
    this.#nextExpiryMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#nowMs();
    const hook =
      this.#hook && stillRunningMessage(callbackName(this.id, this.#hook.name), nowMs - this.#hook.sinceMs);
    const slow = new Error(`The object has not started yet. ${hook ?? "Its store is slow."}`);
    const cause = hook === undefined ? (this.failure ?? slow) : slow;
    const isLeaving = this.#context.isLeaving?.() === true;
    // A store or hook that keeps failing must not hold up a host that leaves. One that is only slow may.
    const givesUp = cause !== slow && !(cause instanceof StoreTimeoutError) && isLeaving;
    const mayYetStart = this.noRoom === undefined && !isDamage(cause) && !givesUp;
    // No code of the object has failed, so the sender must count a discard and not a handler error.
    const discardsSends = isLeaving && this.backoff === undefined && !isDamage(cause);
    const full =
      (hook ?? this.failure) === undefined ? undefined : this.#context.refusalOfSends?.(hook === undefined);
    for (const request of this.turns.takeAll()) {
      if (mayYetStart && full === undefined && request.renewalMs !== undefined)
        request.answerByMs = nowMs + request.renewalMs;
      if (request.answerByMs === undefined || request.answerByMs > nowMs) this.#enqueue(request);
      else if (this.noRoom !== undefined) request.refuse(this.noRoom);
      else if (mayYetStart && full !== undefined && request.isSend === true) request.refuse(full);
      else
        request.refuse(
          discardsSends && request.isSend === true ? [MOVED, "none", true] : [NOT_STARTED, cause],
        );
    }
    // A hook that outlasts a caller may never return, and must not keep memory from others while new callers keep coming. If it
    // does return, `mustRepeat` looks for room. A repeated hook has returned before, so it keeps its memory while it is awaited.
    if (this.#reservedForHookBytes === 0 || (this.#knownBytes > 0 && this.turns.length > 0)) return;
    this.#knownBytes = 0;
    this.reserve(OBJECT_BYTES);
    this.awaitHook();
  }

  #nowMs(): number {
    return monotonicNow(this.#context.clock);
  }
}
