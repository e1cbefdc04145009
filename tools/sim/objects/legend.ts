import type { AnyPlan } from "../any-plan.ts";
import type { DiagramLegend } from "../diagram.ts";

/** A lane for each node. */
export const OBJECT_LEGEND: DiagramLegend<AnyPlan> = {
  laneTitle: (place) => `n${place}`,
  lanesOf: () => ({ stateAt: () => "up" }),
  isLifecycleEvent: ({ kind, place }) => kind !== "seen" || place === -1,
  isNoise: ({ about }) => about.length === 0,
};
