import type { AnySimulationPlan } from "./any-plan.ts";
import { type Diagram, diagramToText, drawDiagram } from "./diagram.ts";
import type { TraceLine } from "./machine/trace-lines.ts";
import { shrinkFailingPlan } from "./shrink.ts";
import type { SimulationTier, SimulatorDescription } from "./tier.ts";

/** The information needed to debug a failing seed. */
export interface FailureReport<P extends AnySimulationPlan> {
  /** The tier on which the seed fails. */
  readonly tier: SimulatorDescription;
  readonly seed: string;
  readonly invariant: string;
  readonly seen: string;
  readonly atMs: number;
  /** The smallest plan found that violates the same invariant. */
  readonly plan: P;
  readonly diagram: Diagram;
  /** How many runs it took to shrink the plan. */
  readonly runs: number;
}

/** Shrinks a failing plan, then traces it to draw a diagram. Returns undefined if the plan does not fail. */
export async function buildFailureReport<P extends AnySimulationPlan>(
  failing: P,
  tier: SimulationTier<P>,
): Promise<FailureReport<P> | undefined> {
  const shrunk = await shrinkFailingPlan(failing, tier);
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

/** @param file the path of the plan, if it came from a file */
export function formatReport(report: FailureReport<AnySimulationPlan>, file?: string): string {
  const replay =
    file === undefined ? replayCommand(report.tier, report.seed) : simCommand(report.tier, "--plan", file);
  return [
    `Seed ${report.seed} breaks a rule: ${report.invariant}`,
    `Seen at ${report.atMs.toFixed(3)} ms: ${report.diagram.violation.seen}`,
    `To rerun: ${replay}`,
    "",
    `The smallest plan found (${report.runs} runs):`,
    formatTestPlan(report.plan),
    "",
    diagramToText(report.diagram),
  ].join("\n");
}

/** Returns the command that reruns a seed and prints its full report. */
export function replayCommand(tier: Pick<SimulatorDescription, "options">, seed: string): string {
  return simCommand(tier, "--seed", seed);
}

function simCommand(
  { options }: Pick<SimulatorDescription, "options">,
  which: "--seed" | "--plan",
  what: string,
): string {
  return ["npm run sim --", ...options, which, shellQuote(what)].join(" ");
}

/** Quotes an argument for a POSIX shell. */
function shellQuote(word: string): string {
  return /^[\w./:@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Formats a plan as JSON, with one line per operation and fault. */
export function formatTestPlan(plan: AnySimulationPlan): string {
  const { operations, faults, ...rest } = plan;
  const list = (each: readonly object[]): string =>
    each.length === 0 ? "[]" : `[\n${each.map((one) => `    ${JSON.stringify(one)}`).join(",\n")}\n  ]`;
  const fields = Object.entries(rest).map(
    ([key, value]) => `  ${JSON.stringify(key)}: ${JSON.stringify(value)}`,
  );
  return `{\n${[...fields, `  "operations": ${list(operations)}`, `  "faults": ${list(faults)}`].join(",\n")}\n}`;
}
