/**
 * When the sweep looks at a name's row: after it was `written`, and again and again while it is `inUse`. A free name keeps its row
 * for a while, because a search that finds no row reads all the deleted ones that a snapshot retains. One call sweeps what was
 * written in at most `step`.
 */
export const SWEEP_MS = { written: 10_000, inUse: 600_000, step: 1_000 } as const;

/**
 * How long calls run side by side before one of them advances the state: `maxMs`, or a `perTtl`th of `ttlMs` if that is less.
 * A silence is overestimated by this much, and the pause between two renewals must not look like one.
 */
export const STATE_AGE = { maxMs: 500, perTtl: 20 } as const;

/**
 * How many names a request may lock one by one. PostgreSQL's table of locks is shared with the program, and has room for 64 for each
 * connection by default. A request with more names locks the whole namespace instead.
 */
export const NAMES_PER_REQUEST = 32;

/** How many grants a server may forget while tokens are ahead of its clock. Otherwise its clock alone covers them. */
export const LOST_TOKENS = 1_000_000;
