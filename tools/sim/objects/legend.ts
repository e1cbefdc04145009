import type { AnyPlan } from "../any-plan.ts";
import type { Legend } from "../diagram.ts";

/** A lane for each node. */
export const OBJECT_LEGEND: Legend<AnyPlan> = {
  headOf: (place) => `n${place}`,
  lanesOf: () => ({ stateAt: () => "up" }),
  isLife: ({ kind, place }) => kind !== "seen" || place === -1,
  isNoise: ({ about }) => about.length === 0,
};
