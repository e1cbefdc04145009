/** The invariants of services. Failures are reported under these names. */

export const CALLS_BEGIN_AT_MOST_ONCE = "a call, stream or one-way message begins at most once";
export const OUTCOME_NONE_NEVER_BEGINS = "a request that fails with outcome none never begins";
export const READS_BEGIN_AT_MOST_THREE_TIMES = "a read begins at most three times";
export const READS_SURVIVE_CRASHES = "a read succeeds although two instances crash";
export const GRACEFUL_REPLACEMENTS_FAIL_NOTHING = "replacing instances gracefully fails no request";
export const DRAINS_ARE_SHORT = "a drain or close takes only as long as the running methods";
export const CONCURRENCY_IS_LIMITED = "an instance runs at most `concurrency` methods";
export const KEYS_CHOOSE_ONE_INSTANCE = "all callers choose the same instance for a key";
export const SIGNALS_FOLLOW_CALLERS =
  "a method's signal aborts when its caller is gone, and not after it returns";
export const ANSWERS_ARE_COMPLETE = "a request succeeds only with the result of a method that ran to its end";
export const STREAM_VALUES_KEEP_ORDER = "a stream delivers its values in order, and once";
export const SLOW_READERS_HOLD_STREAMS_BACK =
  "a generator runs a bounded number of bytes ahead of its reader";
export const REQUESTS_END_IN_TIME = "a call or read ends by its timeout, and every stream ends";
export const SERVICES_RECOVER = "every node can call the service once the faults have ended";
export const NO_LEAKS_AFTER_REQUESTS_END = "nothing is left after all requests have ended";

/** The coverage points that a large batch of service simulations must reach between them. */
export const EXPECTED_SERVICE_COVERAGE: readonly string[] = [
  "a call fails: none",
  "a call fails: unknown",
  "a method is aborted",
  "a method ends on a closing instance",
  "a read begins three times",
  "a stream breaks off",
  "an instance is full",
];
