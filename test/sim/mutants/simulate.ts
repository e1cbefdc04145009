import { INVARIANT_NO_UNCAUGHT_EXCEPTIONS } from "../../../tools/sim/runner/run.ts";
import { callWithNamedSimulator, type SimulatorName } from "../../../tools/sim/runner/simulators.ts";

export interface Failure {
  readonly seed: number;
  readonly invariant: string;
  readonly seen: string;
}

/** The invariant that is reported for any exception other than an invariant violation. */
export const THROWN_ERROR_RULE = INVARIANT_NO_UNCAUGHT_EXCEPTIONS;

/** Runs one seed. Returns undefined if no invariant is violated. */
export async function trySeed(seed: number, tier: SimulatorName = "machine"): Promise<Failure | undefined> {
  const { violation } = await callWithNamedSimulator(tier, async ({ generatePlan, runPlan }) =>
    runPlan(generatePlan(`mutants:${seed}`)),
  );
  return violation && { seed, invariant: violation.invariant, seen: violation.seen };
}

/** Runs one plan. @returns the name of the violated invariant, if any */
export async function tryPlan(text: string, tier: SimulatorName = "machine"): Promise<string | undefined> {
  const { violation } = await callWithNamedSimulator(tier, async ({ parsePlan, runPlan }) =>
    runPlan(parsePlan(text)),
  );
  return violation?.invariant;
}
