/** The invariants of watches, channel history and live objects. Failures are reported under these names. */

export const INVARIANT_NO_MESSAGE_GAPS = "messages between two resets are a contiguous run of one log";
export const INVARIANT_BROADCASTS_KEEP_ORDER = "broadcasts of one node are logged in order, and once";
export const INVARIANT_CURSOR_RESUMES_STREAM = "a cursor that is still in the log causes no reset";
export const INVARIANT_CLIENTS_SEE_ONLY_SAVED_DATA = "only saved messages and values are visible";
export const INVARIANT_MONOTONIC_READS = "a stored value never goes backwards";
export const INVARIANT_CLIENT_LAG_IS_BOUNDED = "clients and watches are current within 2 s";
export const INVARIANT_READ_YOUR_WRITES = "when a call resolves, the live value includes it";
export const INVARIANT_CALLS_FINISH_BY_DEADLINE =
  "calls and broadcasts settle within 10 s, and succeed without faults";
export const INVARIANT_CALLS_APPLY_AT_MOST_ONCE = "a call takes effect at most once, as its outcome says";
export const INVARIANT_CLIENT_CALLS_KEEP_ORDER = "successful calls of one client keep their order";
export const INVARIANT_NO_THUNDERING_HERD = "the work of owners does not grow with clients";
export const INVARIANT_NO_LEAKS_AFTER_DISCONNECT = "nothing leaks after all clients leave";

/** The coverage points that a large batch of channel simulations must reach between them. */
export const REQUIRED_CHANNEL_COVERAGE_POINTS: readonly string[] = [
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
