import type { TestPlan } from "../plans/plan.ts";
import type { NodeStatus, TraceLine } from "../state-machine/trace-lines.ts";

interface NodeStatusPeriod {
  readonly nodeStatus: NodeStatus;
  readonly diagramColumnIndex: number | undefined;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** The state of each diagram column (up, paused, offline or absent) over time. */
export interface NodeStatusHistory {
  nodeStatusAt(columnIndex: number, atMs: number): NodeStatus;
}

/** Derives the column state of each cluster node from the trace and the plan's faults. */
export class ClusterNodeStatusHistory implements NodeStatusHistory {
  readonly #nodeLifetimes: readonly NodeStatusPeriod[];
  readonly #nodeStatusPeriods: readonly NodeStatusPeriod[];

  constructor(lines: readonly TraceLine[], plan: TestPlan) {
    this.#nodeLifetimes = findNodeLifetimes(lines);
    this.#nodeStatusPeriods = plan.faults.flatMap((fault): NodeStatusPeriod[] => {
      const { atMs } = fault;
      switch (fault.kind) {
        case "pause":
          return [
            {
              nodeStatus: "paused",
              diagramColumnIndex: fault.node,
              fromMs: atMs,
              untilMs: atMs + fault.forMs,
            },
          ];
        case "disconnect":
        case "slowConsumer":
          return [
            {
              nodeStatus: "offline",
              diagramColumnIndex: fault.node,
              fromMs: atMs,
              untilMs: atMs + fault.forMs,
            },
          ];
        case "busRestart":
          return [
            {
              nodeStatus: "offline",
              diagramColumnIndex: undefined,
              fromMs: atMs,
              untilMs: atMs + fault.forMs,
            },
          ];
        default:
          return [];
      }
    });
  }

  nodeStatusAt(columnIndex: number, atMs: number): NodeStatus {
    const coversTime = (span: NodeStatusPeriod): boolean =>
      (span.diagramColumnIndex === undefined || span.diagramColumnIndex === columnIndex) &&
      span.fromMs <= atMs &&
      atMs < span.untilMs;
    if (!this.#nodeLifetimes.some(coversTime)) return "absent";
    return this.#nodeStatusPeriods.find(coversTime)?.nodeStatus ?? "up";
  }
}

/** Returns the time span from start to exit of each node incarnation. */
function findNodeLifetimes(lines: readonly TraceLine[]): readonly NodeStatusPeriod[] {
  const startTimes = new Map<number, number>();
  const spans: NodeStatusPeriod[] = [];
  const end = (diagramColumnIndex: number, untilMs: number): void => {
    const fromMs = startTimes.get(diagramColumnIndex);
    if (fromMs !== undefined) spans.push({ nodeStatus: "up", diagramColumnIndex, fromMs, untilMs });
    startTimes.delete(diagramColumnIndex);
  };
  for (const { kind, diagramColumnIndex, text, atMs } of lines) {
    if (kind === "input" && text.startsWith("start")) startTimes.set(diagramColumnIndex, atMs);
    if (kind === "ended") end(diagramColumnIndex, atMs);
  }
  for (const columnIndex of [...startTimes.keys()]) end(columnIndex, Number.POSITIVE_INFINITY);
  return spans;
}

/** Replaces long node ids in a text with short labels. */
export type NodeIdShortener = (text: string) => string;

/** Labels the first incarnation of a node in the trace `n1`, the next one `n1′`, and so on. */
export function createNodeIdShortener(lines: readonly TraceLine[]): NodeIdShortener {
  const incarnations = new Map<string, string[]>();
  const replace = (text: string): string =>
    text.replace(/\b(n\d+)@([0-9a-z]{17})/g, (_whole, node: string, incarnation: string) => {
      const known = incarnations.get(node) ?? [];
      if (!known.includes(incarnation)) known.push(incarnation);
      // Incarnations sort by age.
      incarnations.set(node, known.sort());
      return node + "′".repeat(known.indexOf(incarnation));
    });
  for (const { text } of lines) replace(text);
  return replace;
}
