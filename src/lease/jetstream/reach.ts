import { EPOCH_REACH, MAX_MARK, SANE_TOKEN, TOKEN_REACH } from "./limits.ts";

// Limits how far one entry may raise the epoch or the token floor. Neither ever decreases, so one bad value must not use them up.
// The limits depend only on the replicated state, so all readers agree.

/** The highest epoch that may follow this one. */
export function epochReach(epoch: number): number {
  return Math.min(MAX_MARK, epoch + EPOCH_REACH);
}

/** Returns the highest token that a `lost` note may report, given the highest token so far. */
export function tokenReach(maxToken: number): number {
  return Math.max(SANE_TOKEN, maxToken + TOKEN_REACH);
}
