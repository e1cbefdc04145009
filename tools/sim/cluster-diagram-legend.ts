import type { DiagramLegend } from "./diagram.ts";
import { ClusterNodeTimelines } from "./diagram-lanes.ts";
import type { TestPlan } from "./plan.ts";

const LIFECYCLE_EVENT_KINDS = ["fault", "ended", "nodeEvent"];
const LIFECYCLE_INPUT_KINDS = ["start", "busDisconnected", "busConnected"];
/** Messages that repeat constantly while a node is unreachable. Diagrams leave them out. */
const LIVENESS_PROBE_MESSAGE_KINDS = ["noResponders", "rumour"];

/** The diagram layout for cluster plans: one lane per node. */
export const CLUSTER_DIAGRAM_LEGEND: DiagramLegend<TestPlan> = {
  diagramLaneTitle: (laneIndex) => `n${laneIndex}`,
  lanesOf: (lines, plan) => new ClusterNodeTimelines(lines, plan),
  isLifecycleEvent: ({ kind, text }) =>
    LIFECYCLE_EVENT_KINDS.includes(kind) ||
    (kind === "input" && LIFECYCLE_INPUT_KINDS.some((input) => text.startsWith(input))),
  isNoise: ({ text }) => LIVENESS_PROBE_MESSAGE_KINDS.some((probe) => text.startsWith(probe)),
};
