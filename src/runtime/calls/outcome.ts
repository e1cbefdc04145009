import { type Outcome, RollcallError } from "../../kernel/errors/errors.ts";

/** Sets the `outcome` of a Rollcall error. `unknown` is final, because several calls may fail with one error, such as an abort reason. */
export function setOutcome<E>(error: E, value: Outcome): E {
  if (error instanceof RollcallError && error.outcome !== "unknown")
    Reflect.defineProperty(error, "outcome", { value, enumerable: true, configurable: true });
  return error;
}

/**
 * Sets `outcome: "none"` on the error of a call that did not start, to show that a retry is safe.
 *
 * @param signal the call's signal. Its reason is left alone, because calls that have started may fail with it too
 */
export function markNotStarted<E>(error: E, signal?: AbortSignal): E {
  return error === signal?.reason ? error : setOutcome(error, "none");
}

/** Gives the error of a failed call the outcome `unknown`, unless the call is known not to have started. */
export function completeOutcome<E>(error: E, signal: AbortSignal | undefined): E {
  // An abort reason may be the error of another call, whose outcome says nothing about this one.
  const isKnown = error instanceof RollcallError && error.outcome !== undefined && error !== signal?.reason;
  return isKnown ? error : setOutcome(error, "unknown");
}
