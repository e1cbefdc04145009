import { NOTHING_THROWS } from "../../../tools/sim/run.ts";
import { onTier, type TierName } from "../../../tools/sim/tiers.ts";

export interface Failure {
  readonly seed: number;
  readonly invariant: string;
  readonly seen: string;
}

/** What anything that is thrown counts as, save a violation. */
export const THROWS = NOTHING_THROWS;

/** Runs one seed. Undefined: nothing was amiss. */
export async function trySeed(seed: number, tier: TierName = "machine"): Promise<Failure | undefined> {
  const { violation } = await onTier(tier, async ({ generate, run }) => run(generate(`mutants:${seed}`)));
  return violation && { seed, invariant: violation.invariant, seen: violation.seen };
}

/** Runs one plan. @returns the rule that it breaks, if it does */
export async function tryPlan(text: string, tier: TierName = "machine"): Promise<string | undefined> {
  const { violation } = await onTier(tier, async ({ parse, run }) => run(parse(text)));
  return violation?.invariant;
}
