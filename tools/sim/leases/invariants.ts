/** The invariants of leases. Failures are reported under these names. */

/** Mutual exclusion holds unless clock drift exceeds the configured bound. */
export const AT_MOST_ONE_HOLDER = "no two hold a name";
/** Fencing tokens increase regardless of clock faults. */
export const TOKENS_INCREASE = "tokens of a name rise";
/** Linearizability holds unless clock drift exceeds the configured bound. */
export const HISTORY_IS_LINEARIZABLE = "what is done with a name has an order";
export const FREE_NAME_IS_GRANTED = "a free name can be had when nothing goes wrong";
export const EVERY_COMMAND_COMPLETES = "every command ends";
