import { LimitExceededError, type Outcome, RollcallError } from "../kernel/errors.ts";

/** Sets the `outcome` of a Rollcall error. `unknown` is final, because several calls may fail with one error, such as an abort reason. */
export function setOutcome<E>(error: E, value: Outcome): E {
  if (error instanceof RollcallError && error.outcome !== "unknown")
    Reflect.defineProperty(error, "outcome", { value, enumerable: true, configurable: true });
  return error;
}

/** Sets `outcome: "none"` on the limit error of a call that did not start, to show that a retry is safe. */
export function markNotStarted<E>(error: E): E {
  return error instanceof LimitExceededError ? setOutcome(error, "none") : error;
}
