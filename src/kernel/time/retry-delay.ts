import { exponentialBackoff } from "../random.ts";

/** The delay before the first retry to a nearby peer. */
export const MIN_RETRY_MS = 300;

/** Retries are never rarer than this, so that a node recovers soon after a long loss. */
export const MAX_RETRY_MS = 4_800;

/**
 * Returns how long to wait for a peer's reply before a request is sent again. The reply normally arrives within the first wait,
 * however far away the peer is. Each retry doubles the wait, because a reply that is only queued is delayed further by retries.
 *
 * @param retries how often the request has been repeated already
 */
export function retryDelayMs(roundTripMs: number, retries: number): number {
  return exponentialBackoff({ first: Math.max(MIN_RETRY_MS, 2 * roundTripMs), last: MAX_RETRY_MS }, retries);
}
