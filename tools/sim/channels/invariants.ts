/** The invariants of watches, channel history and live objects. Failures are reported under these names. */

export const MESSAGES_ARE_CONTIGUOUS = "messages between two resets are a contiguous run of one log";
export const BROADCASTS_KEEP_ORDER = "broadcasts of one node are logged in order, and once";
export const VALID_CURSOR_RESUMES_STREAM = "a cursor that is still in the log causes no reset";
export const ONLY_SAVED_DATA_IS_VISIBLE = "only saved messages and values are visible";
export const CLIENTS_NEVER_SEE_OLDER_STATE = "a stored value never goes backwards";
export const CLIENTS_STAY_CURRENT = "clients and watches are current within 2 s";
export const CALLERS_READ_THEIR_WRITES = "when a call resolves, the live value includes it";
export const CALLS_FINISH_IN_TIME = "calls and broadcasts settle within 10 s, and succeed without faults";
export const CALLS_APPLY_AT_MOST_ONCE = "a call takes effect at most once, as its outcome says";
export const CLIENT_CALLS_KEEP_ORDER = "successful calls of one client keep their order";
export const OBJECT_LOAD_IS_INDEPENDENT_OF_CLIENT_COUNT = "the work of owners does not grow with clients";
export const NO_LEAKS_AFTER_CLIENTS_LEAVE = "nothing leaks after all clients leave";

/** The coverage points that a large batch of channel simulations must reach between them. */
export const EXPECTED_CHANNEL_COVERAGE: readonly string[] = [
  "a broadcast fails",
  "a call fails: unknown",
  "a client ignores an older value",
  "an expired retry is rejected",
  "a client is reset again",
  "a client receives a patch",
  "a retried call succeeds",
  "missed messages are replayed",
  "a watch turns stale",
];
