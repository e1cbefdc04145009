/** The invariants of services. Failures are reported under these names. */

export const INVARIANT_SERVICE_CALLS_EXECUTE_AT_MOST_ONCE =
  "a call, stream or one-way message begins at most once";
export const INVARIANT_REQUEST_REPORTED_AS_NOT_EXECUTED_NEVER_RUNS =
  "a request that fails with outcome none never begins";
export const INVARIANT_SERVICE_READ_RETRIES_ARE_LIMITED = "a read begins at most three times";
export const INVARIANT_SERVICE_READS_SURVIVE_INSTANCE_CRASHES =
  "a read succeeds although two instances crash";
export const INVARIANT_NO_REQUEST_FAILS_DURING_GRACEFUL_RESTART =
  "replacing instances gracefully fails no request";
export const INVARIANT_SERVICE_DRAIN_WAITS_ONLY_FOR_RUNNING_CALLS =
  "a drain or close takes only as long as the running methods";
export const INVARIANT_SERVICE_RESPECTS_CONCURRENCY_LIMIT = "an instance runs at most `concurrency` methods";
export const INVARIANT_SAME_KEY_ROUTES_TO_SAME_SERVICE_INSTANCE =
  "all callers choose the same instance for a key";
export const INVARIANT_CALLER_CANCELLATION_ABORTS_SERVICE_METHOD =
  "a method's signal aborts when its caller is gone, and not after it returns";
export const INVARIANT_SERVICE_RESPONSES_ARE_NEVER_PARTIAL =
  "a request succeeds only with the result of a method that ran to its end";
export const INVARIANT_SERVICE_STREAM_VALUES_KEEP_ORDER = "a stream delivers its values in order, and once";
export const INVARIANT_SERVICE_STREAMS_APPLY_BACKPRESSURE =
  "a generator runs a bounded number of bytes ahead of its reader";
export const INVARIANT_SERVICE_REQUESTS_SETTLE_BY_TIMEOUT =
  "a call or read ends by its timeout, and every stream ends";
export const INVARIANT_SERVICES_RECOVER_AFTER_FAULTS =
  "every node can call the service once the faults have ended";
export const INVARIANT_NO_LEAKS_AFTER_SERVICE_REQUESTS_END = "nothing is left after all requests have ended";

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
