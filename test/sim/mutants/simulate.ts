import { INVARIANT_STATE_MACHINES_NEVER_THROW } from "../../../tools/sim/run.ts";
import { type SimulationTierName, withSimulationTier } from "../../../tools/sim/tiers.ts";

export interface Failure {
  readonly seed: number;
  readonly invariant: string;
  readonly seen: string;
}

/** The invariant that is reported for any exception other than an invariant violation. */
export const THROWN_ERROR_RULE = INVARIANT_STATE_MACHINES_NEVER_THROW;

/** Runs one seed. Returns undefined if no invariant is violated. */
export async function trySeed(
  seed: number,
  tier: SimulationTierName = "machine",
): Promise<Failure | undefined> {
  const { violation } = await withSimulationTier(tier, async ({ generate, run }) =>
    run(generate(`mutants:${seed}`)),
  );
  return violation && { seed, invariant: violation.invariant, seen: violation.seen };
}

/** Runs one plan. @returns the name of the violated invariant, if any */
export async function tryPlan(
  text: string,
  tier: SimulationTierName = "machine",
): Promise<string | undefined> {
  const { violation } = await withSimulationTier(tier, async ({ parse, run }) => run(parse(text)));
  return violation?.invariant;
}
