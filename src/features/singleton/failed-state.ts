import { digestBytes } from "../../kernel/hash.ts";
import type { Value } from "../../kernel/values/value.ts";

// A handed state that makes `start` fail would block its job for ever. But `start` also fails during an outage, which the state
// must outlast. So it is dropped only if a start without it succeeds right after one with it has failed.

/**
 * With the backoff, the first seven take about a minute. More starts without the state would lose a good one more often, because
 * an outage can end between the two starts.
 */
const FAILURES_PER_SUSPICION = 7;

/** The state with which `start` has last failed. */
export interface FailedState {
  readonly digest: number;
  /** How many starts with it have failed in a row. */
  readonly starts: number;
  /** True if the next start follows at once, and does not get the state. */
  readonly isSuspect: boolean;
}

export function afterFailedStart(
  former: FailedState | undefined,
  state: Value,
  wasWithheld: boolean,
): FailedState {
  const digest = digestBytes(state.bytes, 0);
  const starts = (former?.digest === digest ? former.starts : 0) + (wasWithheld ? 0 : 1);
  return { digest, starts, isSuspect: !wasWithheld && starts % FAILURES_PER_SUSPICION === 0 };
}

/** @param failed what the candidate that hands over the state has published */
export function mustWithhold(state: Value | undefined, failed: FailedState | undefined): boolean {
  return state !== undefined && failed?.isSuspect === true && failed.digest === digestBytes(state.bytes, 0);
}
