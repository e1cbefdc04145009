import { formatReplayCommand } from "../reports/report.ts";
import type { SimulationSummary } from "../reports/summary.ts";
import type { SimulatorInfo } from "../runner/simulator.ts";

/** How many failing seeds the text summary prints. The JSON summary lists more. */
const MAX_FAILED_SEEDS_SHOWN = 10;
const MAX_FAILURE_TEXT_LENGTH = 160;

/** Formats the progress line that is shown while seeds run. */
export function formatProgressLine(summary: SimulationSummary, seeds: number): string {
  const failed = countFailures(summary);
  return `${summary.seeds} of ${seeds} seeds, ${summary.seedsPerSecond} a second, ${failed} failed`;
}

function countFailures({ failures }: SimulationSummary): number {
  return Object.values(failures).reduce((sum, count) => sum + count, 0);
}

/** True if an invariant was violated, or if enough seeds ran and an expected coverage point was still missed. */
export function hasSeedBatchFailed(
  summary: SimulationSummary,
  { minSeedsForCoverageCheck }: SimulatorInfo,
): boolean {
  return (
    countFailures(summary) > 0 || (summary.seeds >= minSeedsForCoverageCheck && summary.unreached.length > 0)
  );
}

/** Formats the summary of many runs for the terminal. */
export function formatSummary(summary: SimulationSummary, tier: SimulatorInfo): string {
  const { minSeedsForCoverageCheck } = tier;
  const { seeds, events, elapsedMs, seedsPerSecond, faults, marks, unreached } = summary;
  const eventsPerSeed = seeds > 0 ? Math.round(events / seeds) : 0;
  const lines = [
    `${seeds} seeds in ${(elapsedMs / 1_000).toFixed(1)} s: ${seedsPerSecond} seeds a second, ${eventsPerSeed} events a seed`,
    "",
    `${"fault".padEnd(14)}${"injected".padStart(10)}${"runs".padStart(10)}${"effective".padStart(10)}`,
    ...Object.entries(faults).map(
      ([kind, count]) =>
        `${kind.padEnd(14)}${formatRightAlignedCount(count.injected)}${formatRightAlignedCount(count.runs)}${formatRightAlignedCount(count.effective)}`,
    ),
    "",
    "coverage points, and how many runs reached each",
    ...Object.entries(marks)
      .sort(([, left], [, right]) => left - right)
      .map(([point, count]) => `${formatRightAlignedCount(count)}  ${point}`),
    "",
    unreached.length === 0
      ? "every coverage point was reached"
      : `coverage points not reached: ${unreached.join("; ")}`,
    seeds < minSeedsForCoverageCheck && unreached.length > 0
      ? `(they are only required of ${minSeedsForCoverageCheck} seeds or more)`
      : "",
    ...formatViolations(summary, tier),
  ];
  return lines.filter((line, index) => line !== "" || lines[index - 1] !== "").join("\n");
}

function formatViolations(summary: SimulationSummary, tier: SimulatorInfo): readonly string[] {
  const failed = countFailures(summary);
  if (failed === 0) return ["no rule was broken"];
  return [
    `${failed} seeds broke a rule:`,
    ...Object.entries(summary.failures).map(
      ([invariant, count]) => `${formatRightAlignedCount(count)}  ${invariant}`,
    ),
    ...summary.violations
      .slice(0, MAX_FAILED_SEEDS_SHOWN)
      .flatMap(({ seed, invariant, seen }) => [
        `  ${invariant}: ${seen.slice(0, MAX_FAILURE_TEXT_LENGTH)}`,
        `    ${formatReplayCommand(tier, seed)}`,
      ]),
  ];
}

function formatRightAlignedCount(count: number): string {
  return String(count).padStart(10);
}
