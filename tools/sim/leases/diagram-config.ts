import type { DiagramConfig } from "../reports/diagram.ts";
import type { NodeStatusHistory } from "../reports/node-status-history.ts";
import type { NodeStatus, TraceLine } from "../state-machine/trace-lines.ts";
import type { LeaseTestPlan } from "./plan.ts";
import { columnTitle } from "./trace-lines.ts";

const LIFECYCLE_EVENT_KINDS = ["fault", "start", "standstill", "warning"];
/** These events are shown only after time 0, to hide the servers' initial setup. */
const EVENTS_HIDDEN_DURING_SETUP = ["connection", "server"];

/** Derives the state of each diagram column from the trace lines. */
class LeaseNodeStatusHistory implements NodeStatusHistory {
  readonly #nodeStateChanges: readonly {
    readonly columnIndex: number;
    readonly atMs: number;
    readonly state: NodeStatus;
  }[];

  constructor(lines: readonly TraceLine[]) {
    this.#nodeStateChanges = lines.flatMap(({ diagramColumnIndex, atMs, newNodeStatus }) =>
      newNodeStatus === undefined ? [] : [{ columnIndex: diagramColumnIndex, atMs, state: newNodeStatus }],
    );
  }

  nodeStatusAt(columnIndex: number, atMs: number): NodeStatus {
    return (
      this.#nodeStateChanges.findLast((change) => change.columnIndex === columnIndex && change.atMs <= atMs)
        ?.state ?? "absent"
    );
  }
}

/** The diagram has a column for each node and each lease server. A server's column is `┊` during its guard period. */
export const LEASE_DIAGRAM_CONFIG: DiagramConfig<LeaseTestPlan> = {
  columnTitle,
  buildNodeStatusHistory: (lines) => new LeaseNodeStatusHistory(lines),
  isLifecycleEvent: ({ kind, text, atMs }) =>
    LIFECYCLE_EVENT_KINDS.includes(kind) ||
    (atMs >= 0 && EVENTS_HIDDEN_DURING_SETUP.includes(kind)) ||
    (atMs >= 0 && text.startsWith("recover")) ||
    text === "stale" ||
    text.endsWith("of an earlier connection"),
  isHiddenInDiagram: ({ mentionedNamesAndIds }) => mentionedNamesAndIds.length === 0,
};
