/** The invariants of leases. Failures are reported under these names. */

/** Mutual exclusion holds unless clock drift exceeds the configured bound. */
export const AT_MOST_ONE_LEASE_HOLDER = "a name has at most one holder";
/** Fencing tokens increase regardless of clock faults. */
export const FENCING_TOKENS_INCREASE = "a name's fencing tokens increase";
/** Linearizability holds unless clock drift exceeds the configured bound. */
export const HISTORY_IS_LINEARIZABLE = "a name's history is linearizable";
export const FREE_LEASE_CAN_BE_ACQUIRED = "a free name is granted without faults";
export const EVERY_COMMAND_COMPLETES = "every command completes";
