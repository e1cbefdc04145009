import type { DiagramLegend } from "../diagram.ts";
import type { NodeTimelines } from "../diagram-lanes.ts";
import type { DiagramLaneState, TraceLine } from "../machine/trace-lines.ts";
import type { LeaseTestPlan } from "./plan.ts";
import { diagramLaneTitle } from "./trace-lines.ts";

const LIFECYCLE_EVENT_KINDS = ["fault", "start", "standstill", "warning"];
/** These events are shown only after time 0, to hide the servers' initial setup. */
const LIFECYCLE_EVENT_KINDS_AFTER_SETUP = ["connection", "server"];

/** Derives the state of each diagram lane from the trace lines. */
class LeaseNodeTimelines implements NodeTimelines {
  readonly #nodeStateChanges: readonly {
    readonly laneIndex: number;
    readonly atMs: number;
    readonly state: DiagramLaneState;
  }[];

  constructor(lines: readonly TraceLine[]) {
    this.#nodeStateChanges = lines.flatMap(({ laneIndex, atMs, lane }) =>
      lane === undefined ? [] : [{ laneIndex, atMs, state: lane }],
    );
  }

  stateAt(laneIndex: number, atMs: number): DiagramLaneState {
    return (
      this.#nodeStateChanges.findLast((change) => change.laneIndex === laneIndex && change.atMs <= atMs)
        ?.state ?? "absent"
    );
  }
}

/** The diagram has a lane for each node and each lease server. A server's lane is `┊` during its guard period. */
export const LEASE_DIAGRAM_LEGEND: DiagramLegend<LeaseTestPlan> = {
  diagramLaneTitle,
  lanesOf: (lines) => new LeaseNodeTimelines(lines),
  isLifecycleEvent: ({ kind, text, atMs }) =>
    LIFECYCLE_EVENT_KINDS.includes(kind) ||
    (atMs >= 0 && LIFECYCLE_EVENT_KINDS_AFTER_SETUP.includes(kind)) ||
    (atMs >= 0 && text.startsWith("recover")) ||
    text === "stale" ||
    text.endsWith("of an earlier connection"),
  isNoise: ({ about }) => about.length === 0,
};
