/** What must hold of watches, history and live objects, by the names that failures are reported under. */

export const CONTIGUOUS = "messages between two resets are a contiguous run of one log";
export const WRITER_ORDER = "broadcasts of one node are logged in order, and once";
export const NO_RESET = "a cursor that is still in the log causes no reset";
export const SAVED = "nobody sees an unsaved message or value";
export const FORWARD = "a stored value never goes backwards";
export const CURRENT = "clients and watches are current within 2 s";
export const INCLUDED = "when a call resolves, the live value includes it";
export const SETTLES = "calls and broadcasts settle within 10 s, and succeed without faults";
export const AT_MOST_ONCE = "a call takes effect at most once, as its outcome says";
export const CALL_ORDER = "successful calls of one client keep their order";
export const SHARED = "the work of owners does not grow with clients";
export const CLEANED_UP = "nothing is left when all clients have gone";

/** What enough runs must reach together. */
export const EXPECTED_CHANNEL_MARKS: readonly string[] = [
  "a broadcast fails",
  "a call fails: unknown",
  "a client holds back an older value",
  "a forgotten repeat is refused",
  "a later reset",
  "a patch",
  "a repeat succeeds",
  "a replay",
  "a watch turns stale",
];
