import type { BaseTestPlan } from "../plans/base-plan.ts";
import type { DiagramConfig } from "../reports/diagram.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import type { SimulationResult } from "./run.ts";
import type { ShrinkSteps } from "./shrink.ts";

/**
 * Runs one plan.
 *
 * @param tracer receives a human-readable trace line for each event
 */
export type TestPlanRunner<P extends BaseTestPlan> = (
  plan: P,
  tracer?: TraceLineListener,
) => SimulationResult | Promise<SimulationResult>;

/** A tier's name, command-line options and coverage requirements. */
export interface SimulatorInfo {
  readonly name: string;
  /** The arguments that select this tier in `npm run sim`. */
  readonly cliArguments: readonly string[];
  /** The coverage points that a large enough batch of runs must reach. */
  readonly requiredCoveragePoints: readonly string[];
  /** From this many seeds on, a missed coverage point is a failure. The rarest is expected ten times in such a batch. */
  readonly minSeedsForCoverageCheck: number;
}

/** One layer or feature of the product under simulation, with the functions that generate, run and shrink its plans. */
export interface Simulator<P extends BaseTestPlan> extends SimulatorInfo {
  readonly runPlan: TestPlanRunner<P>;
  /** Generates a plan for this tier from a seed. */
  readonly generatePlan: (seed: string) => P;
  /** @throws Error naming the invalid fields if the text is not a plan for this tier */
  readonly parsePlan: (text: string) => P;
  /** The ways to simplify a failing plan, besides removing faults and operations. */
  readonly shrinkSteps: ShrinkSteps<P>;
  /** How to draw a run as a diagram. */
  readonly diagramConfig: DiagramConfig<P>;
}
