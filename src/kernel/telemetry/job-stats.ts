/** One node's jobs of a family of singletons. Added up over all nodes, the numbers describe the cluster. */
export interface JobStats {
  readonly running: number;
  /** Jobs that have failed, and do not run again yet. */
  readonly failing: number;
  /** Other jobs that have yet to start. The node that reads `keys` also counts the keys without room. */
  readonly waiting: number;
  /** How often a job has failed on this node, which makes it start again. */
  readonly restarts: number;
}

export type JobState = "running" | "failing" | "waiting";

/** A node's method that returns its `JobStats` by family, and under `""` for single singletons. Unlike `stats()`, it visits every job. */
export const JOB_STATS: unique symbol = Symbol.for("rollcall.jobStats");

export function jobStatsOf(node: object): ReadonlyMap<string, JobStats> {
  return (node as { [JOB_STATS]?: () => Map<string, JobStats> })[JOB_STATS]?.() ?? new Map();
}
