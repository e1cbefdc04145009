/** The further figures of `channel-flood` that the table shows. They are not in flood.ts, which only that row's workers load. */
export const FLOOD_SUMMARY = {
  alone: "p99 without a flood, ms",
  worst: "worst p99, ms",
  toControl: "worst p99, times that with the same flood at the sink",
  peak: "server's peak RSS, MiB",
  growth: "server's growth, MiB",
} as const;
