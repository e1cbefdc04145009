/** The initial and maximum backoff after a job has failed, in milliseconds. */
export const BACKOFF_MS = { first: 1_000, last: 60_000 } as const;
/** A run that lasts this long resets the backoff. */
export const STABLE_RUN_MS = 10_000;
/** A family's job is tried on other nodes after it has failed this often in a row. */
export const LOCAL_ATTEMPTS = 2;
