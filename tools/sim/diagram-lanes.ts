import type { DiagramLaneState, TraceLine } from "./machine/trace-lines.ts";
import type { TestPlan } from "./plan.ts";

interface DiagramLaneStatePeriod {
  readonly state: DiagramLaneState;
  readonly laneIndex: number | undefined;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** The state of each diagram lane (up, paused, offline or absent) over time. */
export interface NodeTimelines {
  stateAt(laneIndex: number, atMs: number): DiagramLaneState;
}

/** Derives the lane state of each cluster node from the trace and the plan's faults. */
export class ClusterNodeTimelines implements NodeTimelines {
  readonly #nodeLifetimes: readonly DiagramLaneStatePeriod[];
  readonly #nodeStatePeriods: readonly DiagramLaneStatePeriod[];

  constructor(lines: readonly TraceLine[], plan: TestPlan) {
    this.#nodeLifetimes = findNodeLifetimes(lines);
    this.#nodeStatePeriods = plan.faults.flatMap((fault): DiagramLaneStatePeriod[] => {
      const { atMs } = fault;
      switch (fault.kind) {
        case "pause":
          return [{ state: "paused", laneIndex: fault.node, fromMs: atMs, untilMs: atMs + fault.forMs }];
        case "disconnect":
        case "slowConsumer":
          return [{ state: "offline", laneIndex: fault.node, fromMs: atMs, untilMs: atMs + fault.forMs }];
        case "busRestart":
          return [{ state: "offline", laneIndex: undefined, fromMs: atMs, untilMs: atMs + fault.forMs }];
        default:
          return [];
      }
    });
  }

  stateAt(laneIndex: number, atMs: number): DiagramLaneState {
    const coversTime = (span: DiagramLaneStatePeriod): boolean =>
      (span.laneIndex === undefined || span.laneIndex === laneIndex) &&
      span.fromMs <= atMs &&
      atMs < span.untilMs;
    if (!this.#nodeLifetimes.some(coversTime)) return "absent";
    return this.#nodeStatePeriods.find(coversTime)?.state ?? "up";
  }
}

/** Returns the time span from start to exit of each node incarnation. */
function findNodeLifetimes(lines: readonly TraceLine[]): readonly DiagramLaneStatePeriod[] {
  const startTimes = new Map<number, number>();
  const spans: DiagramLaneStatePeriod[] = [];
  const end = (laneIndex: number, untilMs: number): void => {
    const fromMs = startTimes.get(laneIndex);
    if (fromMs !== undefined) spans.push({ state: "up", laneIndex, fromMs, untilMs });
    startTimes.delete(laneIndex);
  };
  for (const { kind, laneIndex, text, atMs } of lines) {
    if (kind === "input" && text.startsWith("start")) startTimes.set(laneIndex, atMs);
    if (kind === "ended") end(laneIndex, atMs);
  }
  for (const laneIndex of [...startTimes.keys()]) end(laneIndex, Number.POSITIVE_INFINITY);
  return spans;
}

/** Replaces long node ids in a text with short labels. */
export type IdShortener = (text: string) => string;

/** Labels the first incarnation of a node in the trace `n1`, the next one `n1′`, and so on. */
export function createIdShortener(lines: readonly TraceLine[]): IdShortener {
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
