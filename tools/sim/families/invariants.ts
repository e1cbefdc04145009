import { JOB_FAULTS } from "./plan.ts";

/** The invariants of a family of singletons. Failures are reported under these names. */

export const INVARIANT_ONE_HOLDER = "J1: a key has one holder, and its tokens rise";
export const INVARIANT_JOBS_FOLLOW_LIST = "J2: after refresh(), the jobs match the list";
export const INVARIANT_BAD_LIST_IS_REFUSED = "J3: refresh() rejects a bad list";
export const INVARIANT_JOBS_ARE_BALANCED = "J4: the counts differ by at most one, and no other job moves";
export const INVARIANT_JOBS_FAIL_OVER = "J5: a dead node's jobs are spread over the others in time";
export const INVARIANT_JOBS_ARE_HANDED_OVER =
  "J6: a node that leaves hands each job over once, with its state";
export const INVARIANT_KEYS_RUN_ONCE =
  "J7: each side of a split runs all keys, and afterwards each runs once";
export const INVARIANT_FAILED_STARTS_ARE_RETRIED = "J8: a failed start is retried on other nodes";
export const INVARIANT_FAIL_RESTARTS_JOB = "J9: fail() ends a run, and the job starts again";
export const INVARIANT_RUNS_ARE_STOPPED = "each run is stopped once, even if its start returned late";
export const INVARIANT_JOBS_ARE_LIMITED = "no node runs more than maxJobsPerNode";

/** The coverage points that a large batch of simulations must reach between them. */
export const REQUIRED_FAMILY_COVERAGE_POINTS: readonly string[] = [
  "a job is handed over",
  "a start fails",
  ...JOB_FAULTS.map((kind) => `a job meets ${kind}`),
  "a job starts while the list is bad",
  ...["crash", "drain", "leave", "rollout", "cut", "brokenNode", "fail"].map(
    (kind) => `a single ${kind} is checked`,
  ),
];
