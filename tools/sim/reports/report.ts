import type { BaseTestPlan } from "../plans/base-plan.ts";
import { shrinkFailingPlan } from "../runner/shrink.ts";
import type { Simulator, SimulatorInfo } from "../runner/simulator.ts";
import type { TraceLine } from "../state-machine/trace-lines.ts";
import { buildSequenceDiagram, diagramToText, type SequenceDiagram } from "./diagram.ts";

/** The information needed to debug a failing seed. */
export interface FailureReport<P extends BaseTestPlan> {
  /** The tier on which the seed fails. */
  readonly simulator: SimulatorInfo;
  readonly seed: string;
  readonly invariant: string;
  readonly seen: string;
  readonly atMs: number;
  /** The smallest plan found that violates the same invariant. */
  readonly plan: P;
  readonly diagram: SequenceDiagram;
  /** How many runs it took to shrink the plan. */
  readonly shrinkRunCount: number;
}

/** Shrinks a failing plan, then traces it to draw a diagram. Returns undefined if the plan does not fail. */
export async function buildFailureReport<P extends BaseTestPlan>(
  failing: P,
  simulator: Simulator<P>,
): Promise<FailureReport<P> | undefined> {
  const shrunk = await shrinkFailingPlan(failing, simulator);
  if (shrunk === undefined) return undefined;
  const lines: TraceLine[] = [];
  const { violation } = await simulator.runPlan(shrunk.smallestFailingPlan, (line) => lines.push(line));
  if (violation === undefined) return undefined;
  return {
    simulator,
    seed: failing.seed,
    ...violation,
    plan: shrunk.smallestFailingPlan,
    diagram: buildSequenceDiagram(lines, shrunk.smallestFailingPlan, simulator.diagramConfig, violation),
    shrinkRunCount: shrunk.simulationRunCount,
  };
}

/** @param file the path of the plan, if it came from a file */
export function formatFailureReport(report: FailureReport<BaseTestPlan>, file?: string): string {
  const replay =
    file === undefined
      ? formatReplayCommand(report.simulator, report.seed)
      : formatSimulatorCommand(report.simulator, "--plan", file);
  return [
    `Seed ${report.seed} breaks a rule: ${report.invariant}`,
    `Seen at ${report.atMs.toFixed(3)} ms: ${report.diagram.invariantViolation.seen}`,
    `To rerun: ${replay}`,
    "",
    `The smallest plan found (${report.shrinkRunCount} runs):`,
    formatTestPlan(report.plan),
    "",
    diagramToText(report.diagram),
  ].join("\n");
}

/** Returns the command that reruns a seed and prints its full report. */
export function formatReplayCommand(tier: Pick<SimulatorInfo, "cliArguments">, seed: string): string {
  return formatSimulatorCommand(tier, "--seed", seed);
}

function formatSimulatorCommand(
  { cliArguments }: Pick<SimulatorInfo, "cliArguments">,
  which: "--seed" | "--plan",
  what: string,
): string {
  return ["npm run sim --", ...cliArguments, which, shellQuote(what)].join(" ");
}

/** Quotes an argument for a POSIX shell. */
function shellQuote(word: string): string {
  return /^[\w./:@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Formats a plan as JSON, with one line per operation and fault. */
export function formatTestPlan(plan: BaseTestPlan): string {
  const { operations, faults, ...rest } = plan;
  const list = (each: readonly object[]): string =>
    each.length === 0 ? "[]" : `[\n${each.map((one) => `    ${JSON.stringify(one)}`).join(",\n")}\n  ]`;
  const fields = Object.entries(rest).map(
    ([key, value]) => `  ${JSON.stringify(key)}: ${JSON.stringify(value)}`,
  );
  return `{\n${[...fields, `  "operations": ${list(operations)}`, `  "faults": ${list(faults)}`].join(",\n")}\n}`;
}
