/** The invariants of objects, singletons and strict names. Failures are reported under these names. */

export const INVARIANT_ACKNOWLEDGED_WRITES_PERSIST = "acknowledged writes persist";
export const INVARIANT_REJECTED_CALLS_HAVE_NO_EFFECT = "rejected calls have no effect";
export const INVARIANT_AT_MOST_ONCE_EXECUTION = "no call or alarm runs twice";
export const INVARIANT_CALLS_KEEP_ORDER = "calls of one node to one object keep their order";
export const INVARIANT_NO_CALLS_ON_STALE_OWNER = "no call starts on a superseded owner";
export const INVARIANT_READS_RETURN_SAVED_STATE = "reads return saved state";
export const INVARIANT_NO_STALE_READS = "a strict object's reads include all acknowledged writes";
export const INVARIANT_EVERY_OBJECT_IS_REACHABLE = "every object is callable without faults";
export const INVARIANT_ONE_OWNER_PER_SHARD = "each shard has one owner without faults";
export const INVARIANT_SAVED_ALARMS_FIRE = "saved alarms fire";
export const INVARIANT_ALARMS_FIRE_ON_TIME = "alarms fire on time";
export const INVARIANT_DEADLOCKS_ARE_DETECTED = "call cycles are rejected";
export const INVARIANT_IDLE_OBJECTS_DO_NOT_LEAK = "idle objects do not leak";
export const INVARIANT_ZERO_DOWNTIME_RESTART = "graceful restarts fail no call";
export const INVARIANT_NO_UNEXPECTED_ERRORS = "no call fails with an unexpected error";
export const INVARIANT_NODE_DRAIN_MEETS_DEADLINE = "a drain ends by its deadline";
export const INVARIANT_NO_HEAD_OF_LINE_BLOCKING = "a long call delays only its own object";
export const INVARIANT_STOP_HOOK_CALLS_SUCCEED = "the last host serves calls from onStop without delay";
export const INVARIANT_HANGING_CALLBACK_IS_LOGGED = "a callback that hangs is reported";
export const INVARIANT_SLOW_STORAGE_IS_TOLERATED = "a slow store is tolerated";
export const INVARIANT_AT_MOST_ONE_LEASE_HOLDER = "a strict name or singleton has one holder";
export const INVARIANT_FENCING_TOKENS_INCREASE = "each holder has a higher token";
export const INVARIANT_LEASES_CAN_BE_ACQUIRED = "every strict name can be acquired without faults";
export const INVARIANT_EXACTLY_ONE_SINGLETON = "exactly one singleton runs without faults";
export const INVARIANT_SINGLETON_HANDS_OVER_STATE = "a singleton gets the state that the previous one left";
export const INVARIANT_HANGING_SINGLETON_FAILS_OVER = "a hanging singleton fails over";
