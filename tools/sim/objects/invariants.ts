/** The invariants of objects, singletons and strict names. Failures are reported under these names. */

export const ACKNOWLEDGED_WRITES_PERSIST = "acknowledged writes persist";
export const REJECTED_CALLS_HAVE_NO_EFFECT = "rejected calls have no effect";
export const NO_DUPLICATE_EXECUTION = "no call or alarm runs twice";
export const CALLS_KEEP_ORDER = "calls of one node to one object keep their order";
export const NO_CALL_ON_STALE_OWNER = "no call starts on a superseded owner";
export const READS_RETURN_SAVED_STATE = "reads return saved state";
export const READS_INCLUDE_ACKNOWLEDGED_WRITES = "a strict object's reads include all acknowledged writes";
export const EVERY_OBJECT_IS_CALLABLE = "every object is callable without faults";
export const ONE_OWNER_PER_SHARD = "each shard has one owner without faults";
export const SAVED_ALARMS_FIRE = "saved alarms fire";
export const ALARMS_FIRE_ON_TIME = "alarms fire on time";
export const CALL_CYCLES_ARE_REJECTED = "call cycles are rejected";
export const IDLE_OBJECTS_DO_NOT_LEAK = "idle objects do not leak";
export const GRACEFUL_RESTARTS_FAIL_NO_CALL = "graceful restarts fail no call";
export const NO_UNEXPECTED_ERRORS = "no call fails with an unexpected error";
export const DRAIN_MEETS_DEADLINE = "a drain ends by its deadline";
export const LONG_CALL_BLOCKS_ONLY_ITS_OBJECT = "a long call delays only its own object";
export const ON_STOP_CALLS_ARE_SERVED = "the last host serves calls from onStop without delay";
export const HANGING_CALLBACK_IS_REPORTED = "a callback that hangs is reported";
export const SLOW_STORE_IS_TOLERATED = "a slow store is tolerated";
export const AT_MOST_ONE_LEASE_HOLDER = "a strict name or singleton has one holder";
export const FENCING_TOKENS_INCREASE = "each holder has a higher token";
export const LEASED_NAMES_ARE_ACQUIRABLE = "every strict name can be acquired without faults";
export const EXACTLY_ONE_SINGLETON_RUNS = "exactly one singleton runs without faults";
export const SINGLETON_STATE_IS_HANDED_OVER = "a singleton gets the state that the previous one left";
export const HANGING_SINGLETON_FAILS_OVER = "a hanging singleton fails over";
