import type { ObjectStore } from "../store.ts";

/** Shared by all copies of this package, because hot reload may load it again. */
const DELAY_REASON = Symbol.for("rollcall.storeDelayReason");

export function withDelayReason(store: ObjectStore, reason: () => string | undefined): void {
  Object.defineProperty(store, DELAY_REASON, { value: reason });
}

/** Returns the store's function that says why its requests are waiting now. Callers often time out before those requests do. */
export function delayReasonOf(store: ObjectStore): (() => string | undefined) | undefined {
  return Reflect.get(store, DELAY_REASON);
}
