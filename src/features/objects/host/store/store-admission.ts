import { monotonicNow } from "../../../../kernel/time/clock.ts";
import type { CallDeadline } from "../../../../runtime/overload/missed-deadlines.ts";
import type { ObjectId } from "../../store.ts";
import type { StoreClient, StoreNeeds } from "../../stores/client/store-client.ts";
import { Activation } from "../activation/activation.ts";
import { timeoutRefusal } from "../activation/turn-backlog.ts";
import { IncomingCall } from "../incoming-call.ts";
import type { PendingRequest, StartingObject } from "../starts/starting-object.ts";

/** How often the estimate is made again for doubtful calls. */
const REVIEW_MS = 50;

/** A call that the estimate says would be late. */
interface DoubtfulCall {
  readonly id: ObjectId;
  readonly deadline: CallDeadline;
}

/**
 * Keeps calls from running if they would wait for a saturated store until their callers have given up. One per object type.
 *
 * The store may speed up again, so such a call is at first only held back in its object's queue, and runs if the estimate improves.
 * Once one of them has run out of time, the estimate is believed, and they are refused.
 */
export class StoreAdmission {
  readonly #client: StoreClient;
  readonly #slotOf: (id: ObjectId) => Activation | StartingObject | undefined;
  /** Methods that have been observed to change the state. Calls to other methods need not wait for a save. */
  readonly #mutatingMethods = new Set<string>();
  /** Oldest first. */
  readonly #doubtful = new Map<IncomingCall, DoubtfulCall>();
  #isReviewDue = false;

  constructor(client: StoreClient, slotOf: (id: ObjectId) => Activation | StartingObject | undefined) {
    this.#client = client;
    this.#slotOf = slotOf;
  }

  /**
   * @param activation undefined if the object has to be loaded first
   * @param hasWaited true if the call was already admitted before its object was loaded
   * @returns true if the call was refused
   */
  refuses(
    id: ObjectId,
    call: PendingRequest,
    activation: Activation | undefined,
    hasWaited = false,
  ): boolean {
    if (!(call instanceof IncomingCall) || call.caller === undefined) return false;
    const deadline = call.caller;
    call.isHeld = false;
    if (this.#client.isSaturated) {
      const nowMs = monotonicNow(this.#client.clock);
      const needs = this.#needsOf(call, activation, hasWaited);
      call.isHeld = !this.#client.isInTime(deadline.expiresAtMs - nowMs, needs);
      if (call.isHeld && this.#client.missed.covers(deadline.timeoutMs, nowMs)) {
        this.#client.missed.record(deadline, nowMs);
        this.#client.countRefusal(needs);
        call.refuse(timeoutRefusal(call));
        return true;
      }
      if (call.isHeld) {
        this.#doubtful.set(call, { id, deadline });
        this.#reviewLater();
      }
    }
    if (activation === undefined) return false;
    activation.saver.extendDeadline(deadline.expiresAtMs);
    if (!this.#mutatingMethods.has(call.name) && !this.#client.saves.isIdle) this.#observe(call, activation);
    return false;
  }

  #needsOf(call: IncomingCall, activation: Activation | undefined, hasWaited: boolean): StoreNeeds {
    // The initial state of a new object must be saved before any reply reveals it.
    const isNew = activation !== undefined && activation.saver.saved === undefined;
    const save = isNew || this.#mutatingMethods.has(call.name);
    return { load: activation === undefined, save, savePlace: activation?.saver.queuePosition, hasWaited };
  }

  #reviewLater(): void {
    if (this.#isReviewDue) return;
    this.#isReviewDue = true;
    this.#client.clock.after(REVIEW_MS, () => {
      this.#isReviewDue = false;
      for (const [call, doubtful] of this.#doubtful)
        if (!this.#review(call, doubtful)) this.#doubtful.delete(call);
      if (this.#doubtful.size > 0) this.#reviewLater();
    });
  }

  /** Lets a doubtful call run, or refuses it. Returns true if it has to wait longer. */
  #review(call: IncomingCall, { deadline, id }: DoubtfulCall): boolean {
    const { missed } = this.#client;
    const nowMs = monotonicNow(this.#client.clock);
    if (!call.isHeld) return false;
    const slot = this.#slotOf(id);
    const activation = slot instanceof Activation ? slot : undefined;
    // A call whose object is still loading has been refused by this time.
    const isOutOfTime = nowMs >= (call.isWaiting ? deadline.expiresAtMs : (call.answerByMs ?? 0));
    if (isOutOfTime) missed.record(deadline, nowMs);
    const isInTime =
      activation !== undefined &&
      this.#client.isInTime(deadline.expiresAtMs - nowMs, this.#needsOf(call, activation, true));
    if (!isInTime && call.isWaiting && call.isAwaited() && !missed.covers(deadline.timeoutMs, nowMs))
      return true;
    // The queue resumes also if the call has left it in another way, because the calls behind it have waited too.
    call.isHeld = false;
    if (!isInTime) slot?.turns.refuse(call, timeoutRefusal(call));
    activation?.account.resume();
    return false;
  }

  #observe(call: IncomingCall, activation: Activation): void {
    if (!Object.hasOwn(activation.state.definition.calls, call.name)) return;
    const { saver } = activation;
    const before = saver.latest;
    // Observe only on an idle object, or the changes of other calls would be attributed to this method.
    if (!activation.isSettled) return;
    const note = (): void => {
      if (saver.latest !== before) this.#mutatingMethods.add(call.name);
    };
    Promise.resolve(call.result(false)).then(note, () => undefined);
  }
}
