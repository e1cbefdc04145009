/** What must hold of objects, by the names that failures are told by. */

export const KEPT = "what was acknowledged is kept";
export const REFUSED = "what is said not to have happened has not happened";
export const ONCE = "nothing happens twice";
export const IN_ORDER = "calls of one node to one object keep their order";
export const ONE_OWNER = "no call begins where a later owner has begun one";
export const READS_LAST = "what is read was saved";
export const READS_ARE_FRESH = "a strict object shows all that anybody was told";
export const SERVED = "each object can be called when nothing goes wrong";
export const PLACED = "each shard has one owner when nothing goes wrong";
export const RINGS = "an alarm that was saved rings";
export const ON_TIME = "an alarm rings when it is due";
export const CIRCLES = "a circle of calls is refused";
export const NOTHING_LEFT = "nothing is left of idle objects";
export const SMOOTH = "nobody notices when nodes come and go in good order";
export const NO_SURPRISE = "no call fails by surprise";
export const DEADLINE = "a drain ends by its deadline";
export const NOT_HELD_UP = "a long call delays only its own object";
export const HANG_REPORTED = "a callback that hangs is reported";
export const SLOW_STORE = "a slow store gets the time it needs";
export const ONE_HOLDER = "a strict name or singleton has one holder";
export const TOKENS_RISE = "each holder has a higher token";
export const FREED = "each strict name can be had when nothing goes wrong";
export const ONE_RUNS = "one singleton runs when nothing goes wrong";
export const HANDED = "a singleton gets the state that the previous one left";
export const MOVES_ON = "a singleton that hangs moves on";
