/** The invariants of operations that meet a short disconnect. Failures are reported under these names. */

export const INVARIANT_AT_MOST_ONCE = "an operation takes effect at most once";
export const INVARIANT_RESULT_IS_TRUE = "an operation's result agrees with its effect";
export const INVARIANT_ENDS_SOON = "an operation ends soon after the reconnect";
export const INVARIANT_ONLY_LOST_CALLS_FAIL = "a call fails only if it was lost and cannot be retried";
export const INVARIANT_RETRY_KEEPS_PLACE = "a retried call to an object keeps its place";
export const INVARIANT_QUEUE_ARRIVES = "what a disconnected node has queued arrives in order";

/** The coverage points that a large batch of simulations must reach between them. */
export const REQUIRED_RECONNECT_COVERAGE_POINTS: readonly string[] = [
  ...["update", "register", "reregister", "transfer", "unregister", "read", "objectCallWithId"].map(
    (kind) => `${kind} succeeds across a disconnect`,
  ),
  "a call's reply is lost",
  "call succeeds across a disconnect",
  "a queued send arrives",
  "a queued broadcast arrives",
];
