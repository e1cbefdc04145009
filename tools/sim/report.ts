import type { AnyPlan } from "./any-plan.ts";
import { type Diagram, diagramToText, drawDiagram } from "./diagram.ts";
import type { TraceLine } from "./machine/trace-lines.ts";
import { shrink } from "./shrink.ts";
import type { Tier, TierInfo } from "./tier.ts";

/** Everything that a person needs in order to look into a failing seed. */
export interface FailureReport<P extends AnyPlan> {
  /** On which it fails. */
  readonly tier: TierInfo;
  readonly seed: string;
  readonly invariant: string;
  readonly seen: string;
  readonly atMs: number;
  /** The smallest plan that breaks the same rule. */
  readonly plan: P;
  readonly diagram: Diagram;
  /** Runs that it took to shrink the plan. */
  readonly runs: number;
}

/** Shrinks a failing plan and tells its run. Undefined: it does not fail. */
export async function buildFailureReport<P extends AnyPlan>(
  failing: P,
  tier: Tier<P>,
): Promise<FailureReport<P> | undefined> {
  const shrunk = await shrink(failing, tier);
  if (shrunk === undefined) return undefined;
  const lines: TraceLine[] = [];
  const { violation } = await tier.run(shrunk.plan, (line) => lines.push(line));
  if (violation === undefined) return undefined;
  return {
    tier,
    seed: failing.seed,
    ...violation,
    plan: shrunk.plan,
    diagram: drawDiagram(lines, shrunk.plan, tier.legend, violation),
    runs: shrunk.runs,
  };
}

/** @param file where the plan has been written to, if it has */
export function formatReport(report: FailureReport<AnyPlan>, file?: string): string {
  const replay =
    file === undefined ? replayCommand(report.tier, report.seed) : commandOf(report.tier, "--plan", file);
  return [
    `Seed ${report.seed} breaks a rule: ${report.invariant}`,
    `Seen at ${report.atMs.toFixed(3)} ms: ${report.diagram.broken.seen}`,
    `Again: ${replay}`,
    "",
    `The smallest plan found (${report.runs} runs):`,
    formatPlan(report.plan),
    "",
    diagramToText(report.diagram),
  ].join("\n");
}

/** The command that runs a seed again, and tells everything about it. */
export function replayCommand(tier: Pick<TierInfo, "options">, seed: string): string {
  return commandOf(tier, "--seed", seed);
}

function commandOf({ options }: Pick<TierInfo, "options">, which: "--seed" | "--plan", what: string): string {
  return ["npm run sim --", ...options, which, quoted(what)].join(" ");
}

/** A word as a shell reads it. */
function quoted(word: string): string {
  return /^[\w./:@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** JSON with a line for each operation and each fault. */
export function formatPlan(plan: AnyPlan): string {
  const { operations, faults, ...rest } = plan;
  const list = (each: readonly object[]): string =>
    each.length === 0 ? "[]" : `[\n${each.map((one) => `    ${JSON.stringify(one)}`).join(",\n")}\n  ]`;
  const fields = Object.entries(rest).map(
    ([key, value]) => `  ${JSON.stringify(key)}: ${JSON.stringify(value)}`,
  );
  return `{\n${[...fields, `  "operations": ${list(operations)}`, `  "faults": ${list(faults)}`].join(",\n")}\n}`;
}
