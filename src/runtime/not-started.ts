import { LimitExceededError } from "../kernel/errors.ts";

/** Sets `outcome: "none"` on the limit error of a call that did not start, to show that a retry is safe. */
export function markNotStarted<E>(error: E): E {
  if (!(error instanceof LimitExceededError)) return error;
  return Object.defineProperty(error, "outcome", { value: "none", enumerable: true, configurable: true });
}
