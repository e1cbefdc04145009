import { replayCommand } from "../../../tools/sim/report.ts";
import { TIERS } from "../../../tools/sim/tiers.ts";
import type { Finding } from "./hunt.ts";
import type { Mutant } from "./mutant.ts";

/** A row of the table. */
export function toRow({ mutant, found, failures, tried, unsound }: Finding): string {
  const seeds = tried - unsound.length;
  const others = [...failures]
    .sort(([, left], [, right]) => right - left)
    .map(([invariant, times]) => `${invariant}: ${times} of ${seeds}`);
  const at = found === undefined ? "never" : String(found.seed);
  return `| ${mutant.name} | ${found?.invariant ?? ""} | ${at} | ${mutant.seeds} | ${others.join("; ")} |`;
}

/** The last line of a run. It counts the known survivors too, so that "all found" is not taken for "none escapes". */
export function summaryOf(findings: readonly Finding[], survivors: number): string {
  const found = findings.filter((finding) => finding.found !== undefined).length;
  const summary = `Found ${found} of ${findings.length} planted bugs.`;
  if (survivors === 0) return summary;
  return `${summary} Known survivors, not tried: ${survivors} (see --survivors).`;
}

/** What has to be put right. */
export function failuresOf({ mutant, found, failures, tried, unsound }: Finding): readonly string[] {
  const wrong: string[] = [];
  if (found === undefined) {
    const others = [...failures.keys()].join(", ");
    wrong.push(
      others === ""
        ? `"${mutant.name}" survived ${tried} seeds`
        : `"${mutant.name}" was found only by what was not named for it: ${others}`,
    );
  }
  return [...wrong, ...unsoundOf(unsound, mutant)];
}

/** Of who only measures how rare a find is: that it was found is not asked. */
export function unsoundOf(seeds: Finding["unsound"], { tier = "machine" }: Mutant): readonly string[] {
  return seeds.map(
    (seed) => `seed ${seed} fails without any mutant: ${replayCommand(TIERS[tier], `mutants:${seed}`)}`,
  );
}
