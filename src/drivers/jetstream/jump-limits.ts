import { MAX_MARK } from "../../lease/codec/limits.ts";
import { MAX_EPOCH_JUMP, MAX_PLAUSIBLE_TOKEN, MAX_TOKEN_JUMP } from "./limits.ts";

// Limits how far one entry may raise the epoch or the token floor. Neither ever decreases, so one bad value must not use them up.
// The limits depend only on the replicated state, so all readers agree.

/** The highest epoch that may follow this one. */
export function maxNextEpoch(epoch: number): number {
  return Math.min(MAX_MARK, epoch + MAX_EPOCH_JUMP);
}

/** Returns the highest token that a `lost` note may report, given the highest token so far. */
export function maxNextToken(maxToken: number): number {
  return Math.max(MAX_PLAUSIBLE_TOKEN, maxToken + MAX_TOKEN_JUMP);
}
