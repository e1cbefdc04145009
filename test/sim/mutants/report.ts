import { formatReplayCommand } from "../../../tools/sim/reports/report.ts";
import { SIMULATORS } from "../../../tools/sim/runner/simulators.ts";
import type { DetectionResult } from "./detect.ts";
import type { Mutant } from "./mutant.ts";

/** Formats one mutant's result as a Markdown table row. */
export function toRow({ mutant, found, failures, tried, baselineFailures }: DetectionResult): string {
  const seeds = tried - baselineFailures.length;
  const others = [...failures]
    .sort(([, left], [, right]) => right - left)
    .map(([invariant, times]) => `${invariant}: ${times} of ${seeds}`);
  const at = found === undefined ? "never" : String(found.seed);
  return `| ${mutant.name} | ${found?.invariant ?? ""} | ${at} | ${mutant.seeds} | ${others.join("; ")} |`;
}

/**
 * The last line of the output. It includes the known undetected bugs, so that "all found" does not suggest that there
 * are none.
 */
export function summaryOf(findings: readonly DetectionResult[], survivors: number): string {
  const found = findings.filter((finding) => finding.found !== undefined).length;
  const summary = `Found ${found} of ${findings.length} planted bugs.`;
  if (survivors === 0) return summary;
  return `${summary} Known survivors, not tried: ${survivors} (see --survivors).`;
}

/** Returns the error messages for one mutant: it was not detected, or seeds fail without it. */
export function errorsOf({
  mutant,
  found,
  failures,
  tried,
  baselineFailures,
}: DetectionResult): readonly string[] {
  const errors: string[] = [];
  if (found === undefined) {
    const others = [...failures.keys()].join(", ");
    errors.push(
      others === ""
        ? `"${mutant.name}" survived ${tried} seeds`
        : `"${mutant.name}" was found only by what was not named for it: ${others}`,
    );
  }
  return [...errors, ...baselineErrorsOf(baselineFailures, mutant)];
}

/** Returns an error message for each seed that fails without a planted bug. `--measure` reports only these errors. */
export function baselineErrorsOf(
  seeds: DetectionResult["baselineFailures"],
  { tier = "machine" }: Mutant,
): readonly string[] {
  return seeds.map(
    (seed) =>
      `seed ${seed} fails without any mutant: ${formatReplayCommand(SIMULATORS[tier], `mutants:${seed}`)}`,
  );
}
