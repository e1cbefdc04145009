/*
 * The coverage points that a batch of lease simulations must reach. If no run reaches one, either the plans have become
 * too mild to test some invariant, or the lease state machine has lost a code path. Both need investigation.
 */

/** Coverage points reached in at least 10% of runs. */
const FREQUENT_COVERAGE_POINTS = [
  "a floor is given",
  "answer: noSession",
  "ask",
  "attach",
  "first use",
  "found",
  "granted",
  "lost",
  "passOn",
  "refused: noQuorum",
  "refused: taken",
  "refused: timeout",
  "released",
  "servers forget: kept",
  "servers forget: lost",
  "servers forget: older",
  "servers forget: wiped",
  "warning",
] as const;

/** Coverage points reached in at least 1% of runs. */
const RARE_COVERAGE_POINTS = [
  "answer: stale",
  "confirm",
  "refused: indeterminate",
  "two hold a name",
] as const;

export const EXPECTED_LEASE_COVERAGE: readonly string[] = [
  ...FREQUENT_COVERAGE_POINTS,
  ...RARE_COVERAGE_POINTS,
];
