import type { AnySimulationPlan } from "../any-plan.ts";
import type { DiagramLegend } from "../diagram.ts";

/** The diagram of an object simulation has one lane per node. */
export const OBJECT_DIAGRAM_LEGEND: DiagramLegend<AnySimulationPlan> = {
  diagramLaneTitle: (laneIndex) => `n${laneIndex}`,
  lanesOf: () => ({ stateAt: () => "up" }),
  isLifecycleEvent: ({ kind, laneIndex }) => kind !== "seen" || laneIndex === -1,
  isNoise: ({ about }) => about.length === 0,
};
