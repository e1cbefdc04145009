/** The lease of a real-time test that waits for no expiry. */
export const LONG_TTL_MS = 120_000;

/**
 * The lease of a real-time test that waits for an expiry, or for the guard period of a new server. A holder renews after a
 * third of it, so the lease outlasts a stall of 4 s.
 */
export const SHORT_TTL_MS = 7_000;
