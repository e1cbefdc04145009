import type { AnySimulationPlan } from "./any-plan.ts";
import type { DiagramLegend } from "./diagram.ts";
import type { Tracer } from "./machine/trace-lines.ts";
import type { RunResult } from "./run.ts";
import type { ShrinkSteps } from "./shrink.ts";

/**
 * Runs one plan.
 *
 * @param tracer receives a human-readable trace line for each event
 */
export type TestPlanRunner<P extends AnySimulationPlan> = (
  plan: P,
  tracer?: Tracer,
) => RunResult | Promise<RunResult>;

/** A tier's name, command-line options and coverage requirements. */
export interface SimulatorDescription {
  readonly name: string;
  /** The arguments that select this tier in `npm run sim`. */
  readonly options: readonly string[];
  /** The coverage points that a large enough batch of runs must reach. */
  readonly expectedCoveragePoints: readonly string[];
  /** From this many seeds on, a missed coverage point is a failure. The rarest is expected ten times in such a batch. */
  readonly seedsForFullCoverage: number;
}

/** One layer or feature of the product under simulation, with the functions that generate, run and shrink its plans. */
export interface SimulationTier<P extends AnySimulationPlan> extends SimulatorDescription {
  readonly run: TestPlanRunner<P>;
  /** Generates a plan for this tier from a seed. */
  readonly generate: (seed: string) => P;
  /** @throws Error naming the invalid fields if the text is not a plan for this tier */
  readonly parse: (text: string) => P;
  /** The ways to simplify a failing plan, besides removing faults and operations. */
  readonly shrinkSteps: ShrinkSteps<P>;
  /** How to draw a run as a diagram. */
  readonly legend: DiagramLegend<P>;
}
