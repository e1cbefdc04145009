/** The invariants of objects, singletons and strict names. Failures are reported under these names. */

export const INVARIANT_ACKNOWLEDGED_WRITES_PERSIST = "acknowledged writes persist";
export const INVARIANT_REJECTED_ACTOR_CALLS_HAVE_NO_EFFECT = "rejected calls have no effect";
export const INVARIANT_NO_ACTOR_CALL_OR_ALARM_RUNS_TWICE = "no call or alarm runs twice";
export const INVARIANT_ACTOR_CALLS_KEEP_ORDER = "calls of one node to one object keep their order";
export const INVARIANT_NO_ACTOR_CALL_RUNS_ON_STALE_OWNER = "no call starts on a superseded owner";
export const INVARIANT_ACTOR_READS_RETURN_SAVED_STATE = "reads return saved state";
export const INVARIANT_READS_INCLUDE_ACKNOWLEDGED_WRITES =
  "a strict object's reads include all acknowledged writes";
export const INVARIANT_EVERY_ACTOR_IS_REACHABLE = "every object is callable without faults";
export const INVARIANT_ONE_OWNER_PER_SHARD = "each shard has one owner without faults";
export const INVARIANT_PERSISTED_ACTOR_ALARMS_FIRE = "saved alarms fire";
export const INVARIANT_ACTOR_ALARMS_FIRE_ON_TIME = "alarms fire on time";
export const INVARIANT_DEADLOCKING_ACTOR_CALLS_ARE_REJECTED = "call cycles are rejected";
export const INVARIANT_IDLE_ACTORS_DO_NOT_LEAK = "idle objects do not leak";
export const INVARIANT_NO_CALL_FAILS_DURING_GRACEFUL_RESTART = "graceful restarts fail no call";
export const INVARIANT_NO_UNEXPECTED_ACTOR_CALL_ERRORS = "no call fails with an unexpected error";
export const INVARIANT_NODE_DRAIN_MEETS_DEADLINE = "a drain ends by its deadline";
export const INVARIANT_SLOW_CALL_BLOCKS_ONLY_ITS_ACTOR = "a long call delays only its own object";
export const INVARIANT_CALLS_FROM_ACTOR_STOP_HOOK_ARE_SERVED =
  "the last host serves calls from onStop without delay";
export const INVARIANT_HANGING_USER_CALLBACK_IS_REPORTED = "a callback that hangs is reported";
export const INVARIANT_ACTORS_TOLERATE_SLOW_STORAGE = "a slow store is tolerated";
export const INVARIANT_AT_MOST_ONE_LEASE_HOLDER = "a strict name or singleton has one holder";
export const INVARIANT_FENCING_TOKENS_INCREASE = "each holder has a higher token";
export const INVARIANT_EVERY_NAME_LEASE_CAN_BE_ACQUIRED = "every strict name can be acquired without faults";
export const INVARIANT_EXACTLY_ONE_SINGLETON_INSTANCE_RUNS = "exactly one singleton runs without faults";
export const INVARIANT_SINGLETON_STATE_REACHES_SUCCESSOR =
  "a singleton gets the state that the previous one left";
export const INVARIANT_HANGING_SINGLETON_FAILS_OVER = "a hanging singleton fails over";
