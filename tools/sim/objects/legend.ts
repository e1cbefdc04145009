import type { Legend } from "../diagram.ts";
import type { ObjectPlan } from "./plan.ts";

/** A lane for each node. */
export const OBJECT_LEGEND: Legend<ObjectPlan> = {
  headOf: (place) => `n${place}`,
  lanesOf: () => ({ stateAt: () => "up" }),
  isLife: ({ kind, place }) => kind !== "seen" || place === -1,
  isNoise: ({ about }) => about.length === 0,
};
