import type { CallChain } from "../../wire/call-chain.ts";

/**
 * The grace period before a call that forms a cycle is refused. The handler that caused the call might not await it: it then
 * returns, and the call can run. A handler that awaits it never returns. The period is longer if it is not certain that the
 * handler made the call.
 */
const CYCLE_GRACE_MS = { certain: 250, uncertain: 1_000 };

/** The grace period is at most this fraction of the caller's remaining time, so that it gets a cycle error and not a timeout. */
const CYCLE_GRACE_FRACTION = 1 / 4;

/** Returns how long a call that forms a cycle may wait before it is refused. */
export function cycleGraceMs({ isCertain }: CallChain, remainingMs: number): number {
  return Math.min(CYCLE_GRACE_MS[isCertain ? "certain" : "uncertain"], remainingMs * CYCLE_GRACE_FRACTION);
}
