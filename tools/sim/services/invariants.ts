/** The invariants of services. Failures are reported under these names. */

export const INVARIANT_CALLS_RUN_AT_MOST_ONCE = "a call, stream or one-way message begins at most once";
export const INVARIANT_REJECTED_REQUESTS_NEVER_RUN = "a request that fails with outcome none never begins";
export const INVARIANT_READ_RETRIES_ARE_LIMITED = "a read begins at most three times";
export const INVARIANT_READS_SURVIVE_CRASHES = "a read succeeds although two instances crash";
export const INVARIANT_ZERO_DOWNTIME_RESTART = "replacing instances gracefully fails no request";
export const INVARIANT_DRAIN_ENDS_PROMPTLY = "a drain or close takes only as long as the running methods";
export const INVARIANT_CONCURRENCY_LIMIT_HOLDS = "an instance runs at most `concurrency` methods";
export const INVARIANT_STICKY_ROUTING_BY_KEY = "all callers choose the same instance for a key";
export const INVARIANT_CANCELLATION_ABORTS_HANDLER =
  "a method's signal aborts when its caller is gone, and not after it returns";
export const INVARIANT_NO_PARTIAL_RESPONSES =
  "a request succeeds only with the result of a method that ran to its end";
export const INVARIANT_STREAMS_KEEP_ORDER = "a stream delivers its values in order, and once";
export const INVARIANT_STREAMS_APPLY_BACKPRESSURE =
  "a generator runs a bounded number of bytes ahead of its reader";
export const INVARIANT_REQUESTS_END_BY_TIMEOUT = "a call or read ends by its timeout, and every stream ends";
export const INVARIANT_SERVICES_RECOVER_AFTER_FAULTS =
  "every node can call the service once the faults have ended";
export const INVARIANT_NO_LEAKS_AFTER_REQUESTS = "nothing is left after all requests have ended";

/** The coverage points that a large batch of service simulations must reach between them. */
export const REQUIRED_SERVICE_COVERAGE_POINTS: readonly string[] = [
  "a call fails: none",
  "a call fails: unknown",
  "a method is aborted",
  "a method ends on a closing instance",
  "a read begins three times",
  "a stream breaks off",
  "an instance is full",
];
