/** The invariants of objects, singletons and strict names. Failures are reported under these names. */

export const ACKNOWLEDGED_WRITES_PERSIST = "what was acknowledged is kept";
export const REJECTED_CALLS_HAVE_NO_EFFECT = "what is said not to have happened has not happened";
export const NO_DUPLICATE_EXECUTION = "nothing happens twice";
export const CALLS_KEEP_ORDER = "calls of one node to one object keep their order";
export const NO_CALL_ON_STALE_OWNER = "no call begins where a later owner has begun one";
export const READS_RETURN_SAVED_STATE = "what is read was saved";
export const STRICT_READS_ARE_FRESH = "a strict object shows all that anybody was told";
export const EVERY_OBJECT_IS_CALLABLE = "each object can be called when nothing goes wrong";
export const ONE_OWNER_PER_SHARD = "each shard has one owner when nothing goes wrong";
export const SAVED_ALARMS_FIRE = "an alarm that was saved rings";
export const ALARMS_FIRE_ON_TIME = "an alarm rings when it is due";
export const CALL_CYCLES_ARE_REJECTED = "a circle of calls is refused";
export const IDLE_OBJECTS_DO_NOT_LEAK = "nothing is left of idle objects";
export const GRACEFUL_RESTARTS_FAIL_NO_CALL = "nobody notices when nodes come and go in good order";
export const NO_UNEXPECTED_ERRORS = "no call fails by surprise";
export const DRAIN_MEETS_DEADLINE = "a drain ends by its deadline";
export const LONG_CALL_BLOCKS_ONLY_ITS_OBJECT = "a long call delays only its own object";
export const HANGING_CALLBACK_IS_REPORTED = "a callback that hangs is reported";
export const SLOW_STORE_IS_TOLERATED = "a slow store gets the time it needs";
export const AT_MOST_ONE_HOLDER = "a strict name or singleton has one holder";
export const TOKENS_INCREASE = "each holder has a higher token";
export const STRICT_NAMES_ARE_ACQUIRABLE = "each strict name can be had when nothing goes wrong";
export const EXACTLY_ONE_SINGLETON_RUNS = "one singleton runs when nothing goes wrong";
export const SINGLETON_STATE_IS_HANDED_OVER = "a singleton gets the state that the previous one left";
export const HANGING_SINGLETON_FAILS_OVER = "a singleton that hangs moves on";
