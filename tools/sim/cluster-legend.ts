import type { DiagramLegend } from "./diagram.ts";
import { ClusterLanes } from "./diagram-lanes.ts";
import type { Plan } from "./plan.ts";

const LIFE = ["fault", "ended", "nodeEvent"];
const LIFE_INPUTS = ["start", "busDisconnected", "busConnected"];
/** What is said and heard all the time while somebody is away. */
const PROBES = ["noResponders", "rumour"];

/** A lane for each node. */
export const CLUSTER_LEGEND: DiagramLegend<Plan> = {
  laneTitle: (place) => `n${place}`,
  lanesOf: (lines, plan) => new ClusterLanes(lines, plan),
  isLifecycleEvent: ({ kind, text }) =>
    LIFE.includes(kind) || (kind === "input" && LIFE_INPUTS.some((input) => text.startsWith(input))),
  isNoise: ({ text }) => PROBES.some((probe) => text.startsWith(probe)),
};
