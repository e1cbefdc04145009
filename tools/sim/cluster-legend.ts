import type { DiagramLegend } from "./diagram.ts";
import { ClusterLanes } from "./diagram-lanes.ts";
import type { Plan } from "./plan.ts";

const LIFECYCLE_KINDS = ["fault", "ended", "nodeEvent"];
const LIFECYCLE_INPUTS = ["start", "busDisconnected", "busConnected"];
/** Messages that repeat constantly while a node is unreachable. Diagrams leave them out. */
const PROBE_MESSAGES = ["noResponders", "rumour"];

/** The diagram layout for cluster plans: one lane per node. */
export const CLUSTER_LEGEND: DiagramLegend<Plan> = {
  laneTitle: (laneIndex) => `n${laneIndex}`,
  lanesOf: (lines, plan) => new ClusterLanes(lines, plan),
  isLifecycleEvent: ({ kind, text }) =>
    LIFECYCLE_KINDS.includes(kind) ||
    (kind === "input" && LIFECYCLE_INPUTS.some((input) => text.startsWith(input))),
  isNoise: ({ text }) => PROBE_MESSAGES.some((probe) => text.startsWith(probe)),
};
