import { exponentialBackoff, fraction, type Random } from "../../kernel/random.ts";

/** The initial and maximum backoff after a job has failed, in milliseconds. */
export const BACKOFF_MS = { first: 1_000, last: 60_000 } as const;
/** A run that lasts this long resets the backoff. */
export const STABLE_RUN_MS = 10_000;
/** A family's job is tried on other nodes after it has failed this often in a row. */
export const LOCAL_ATTEMPTS = 2;
/** A retry comes early by up to this share of the backoff. It must stay below half, when a family's planner moves the job. */
const JITTER = 1 / 4;

/** Spreads the retries of jobs that have failed together. */
export function retryDelayMs(failures: number, random: Random): number {
  return Math.ceil(exponentialBackoff(BACKOFF_MS, failures - 1) * (1 - JITTER * fraction(random)));
}
