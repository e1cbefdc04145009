import { LimitExceededError } from "../kernel/errors.ts";

/** Marks the error of a call that has not begun, and so is safe to repeat. */
export function notBegun<E>(error: E): E {
  if (!(error instanceof LimitExceededError)) return error;
  return Object.defineProperty(error, "outcome", { value: "none", enumerable: true, configurable: true });
}
