import { CHALLENGE_DELAY_MS } from "../../src/monitor/limits.ts";
import type { Plan } from "./plan.ts";

/** Longer than anything takes to be given up for, from when it began. */
export const FAULT_EFFECT_MS = 25_000;

/** How many frames, one after another, it takes two nodes to know each other again from the end of a namesake on. */
const ROUNDS = 4;

/** How long after the end of its namesake a node is known again: who hears it greets it at once, and no heartbeat needs to come first. */
export function rediscoveryDeadlineMs({ delayMs, turnMs }: Pick<Plan, "delayMs" | "turnMs">): number {
  // Clocks may run slowly.
  return 1.5 * CHALLENGE_DELAY_MS + ROUNDS * (delayMs[1] + turnMs[1]);
}
