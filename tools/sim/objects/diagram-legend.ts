import type { AnyPlan } from "../any-plan.ts";
import type { DiagramLegend } from "../diagram.ts";

/** The diagram of an object simulation has one lane per node. */
export const OBJECT_DIAGRAM_LEGEND: DiagramLegend<AnyPlan> = {
  laneTitle: (place) => `n${place}`,
  lanesOf: () => ({ stateAt: () => "up" }),
  isLifecycleEvent: ({ kind, place }) => kind !== "seen" || place === -1,
  isNoise: ({ about }) => about.length === 0,
};
