import type { Now } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";

const NS_PER_MS = 1e6;

/** Reads both clocks of this machine. Unlike `realClock`, the readings are comparable between OS processes. */
export function systemNow(): Now {
  return {
    monotonicMs: Number(process.hrtime.bigint()) / NS_PER_MS,
    wallMs: realClock.now().wallMs,
  };
}

/**
 * Returns the milliseconds until the deadline. The monotonic clock stops while the machine is suspended, and the wall clock can
 * be changed, so the smaller remainder is used, as for leases.
 */
export function msUntil(deadline: Now, now: Now): number {
  return Math.min(deadline.monotonicMs - now.monotonicMs, deadline.wallMs - now.wallMs);
}
