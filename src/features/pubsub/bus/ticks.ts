/** The period of the router's timer. The other periods of its parts are counted in these ticks. */
export const TICK_MS = 1_000;

/** One lost probe must not exclude a peer, however short `deadAfterMs` is. */
export const PROBES = { everyTicks: 2, minMissed: 2 } as const;
