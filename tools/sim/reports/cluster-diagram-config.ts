import type { TestPlan } from "../plans/plan.ts";
import type { DiagramConfig } from "./diagram.ts";
import { ClusterNodeStatusHistory } from "./node-status-history.ts";

const LIFECYCLE_EVENT_KINDS = ["fault", "ended", "nodeEvent"];
const START_AND_CONNECTION_EVENT_KINDS = ["start", "busDisconnected", "busConnected"];
/** Messages that repeat constantly while a node is unreachable. Diagrams leave them out. */
const FAILURE_DETECTOR_MESSAGES = ["noResponders", "rumour"];

/** The diagram layout for cluster plans: one column per node. */
export const CLUSTER_DIAGRAM_CONFIG: DiagramConfig<TestPlan> = {
  columnTitle: (columnIndex) => `n${columnIndex}`,
  buildNodeStatusHistory: (lines, plan) => new ClusterNodeStatusHistory(lines, plan),
  isLifecycleEvent: ({ kind, text }) =>
    LIFECYCLE_EVENT_KINDS.includes(kind) ||
    (kind === "input" && START_AND_CONNECTION_EVENT_KINDS.some((input) => text.startsWith(input))),
  isHiddenInDiagram: ({ text }) => FAILURE_DETECTOR_MESSAGES.some((probe) => text.startsWith(probe)),
};
