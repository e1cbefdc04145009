import { CHALLENGE_DELAY_MS } from "../../../src/monitor/limits.ts";
import type { TestPlan } from "../plans/plan.ts";

/** An upper bound for the time from the start of a fault until it gets a node declared down. */
export const MAX_FAILURE_DETECTION_MS = 25_000;

/** How many sequential frames two nodes need to reconnect after a node with a duplicate name has shut down. */
const RECONNECT_HANDSHAKE_MESSAGE_COUNT = 4;

/**
 * How soon peers must see a node as up again after its duplicate shuts down. They greet it at once, without waiting for
 * a heartbeat.
 */
export function maxTimeToRediscoverNodeMs({ delayMs, turnMs }: Pick<TestPlan, "delayMs" | "turnMs">): number {
  // The factor 1.5 allows for slow clocks.
  return 1.5 * CHALLENGE_DELAY_MS + RECONNECT_HANDSHAKE_MESSAGE_COUNT * (delayMs[1] + turnMs[1]);
}
