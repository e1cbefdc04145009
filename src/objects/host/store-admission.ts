import { type Clock, monotonicNow } from "../../kernel/clock.ts";
import { FULL } from "../messages.ts";
import type { StoreClient } from "../stores/client/store-client.ts";
import type { Activation } from "./activation/activation.ts";
import { IncomingCall } from "./incoming-call.ts";
import type { PendingRequest } from "./starting-object.ts";

/** Refuses a call before it runs, if it would wait for a saturated store until its caller has given up. One per object type. */
export class StoreAdmission {
  readonly #client: StoreClient;
  readonly #clock: Clock;
  readonly #calls: object;
  /** Methods that have been observed to change the state. Calls to other methods need not wait for a save. */
  readonly #mutatingMethods = new Set<string>();

  constructor(client: StoreClient, clock: Clock, calls: object) {
    this.#calls = calls;
    this.#client = client;
    this.#clock = clock;
  }

  /**
   * @param activation undefined if the object has to be loaded first
   * @param hasWaited true if the call was already admitted before its object was loaded
   * @returns true if the call was refused
   */
  refuses(call: PendingRequest, activation: Activation | undefined, hasWaited = false): boolean {
    if (!(call instanceof IncomingCall) || call.caller === undefined) return false;
    const { expiresAtMs } = call.caller;
    const changes = this.#mutatingMethods.has(call.name);
    if (this.#client.isSaturated) {
      const remainingMs = expiresAtMs - monotonicNow(this.#clock);
      // The initial state of a new object must be saved before any reply reveals it.
      const save = changes || (activation !== undefined && activation.saver.saved === undefined);
      const needs = {
        load: activation === undefined,
        save,
        savePlace: activation?.saver.queuePosition,
        hasWaited,
      };
      if (!this.#client.admit(remainingMs, needs)) {
        call.refuse([FULL, "timeoutMs", Math.max(0, Math.ceil(remainingMs))]);
        return true;
      }
    }
    if (activation === undefined) return false;
    activation.saver.extendDeadline(expiresAtMs);
    if (!changes && !this.#client.saves.isIdle) this.#observe(call, activation);
    return false;
  }

  #observe(call: IncomingCall, activation: Activation): void {
    if (!Object.hasOwn(this.#calls, call.name)) return;
    const { saver } = activation;
    const before = saver.latest;
    // Observe only on an idle object, or the changes of other calls would be attributed to this method.
    if (!activation.isSettled) return;
    const note = (): void => {
      if (saver.latest !== before) this.#mutatingMethods.add(call.name);
    };
    call.answered.then(note, () => undefined);
  }
}
