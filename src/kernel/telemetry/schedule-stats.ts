/** What the metrics read of one schedule. */
export interface ScheduleStats {
  readonly lastRun: { readonly startedAt: Date; readonly status: string } | undefined;
  readonly nextDueAt: Date | undefined;
}

/** A node's method that returns its schedules by name. */
export const SCHEDULE_STATS: unique symbol = Symbol.for("rollcall.scheduleStats");

export function scheduleStatsOf(node: object): ReadonlyMap<string, ScheduleStats> {
  return (node as { [SCHEDULE_STATS]?: () => Map<string, ScheduleStats> })[SCHEDULE_STATS]?.() ?? new Map();
}
