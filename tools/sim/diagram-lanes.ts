import type { LaneState, TraceLine } from "./machine/trace-lines.ts";
import type { Plan } from "./plan.ts";

interface Span {
  readonly state: LaneState;
  readonly place: number | undefined;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** The state of each diagram lane (up, paused, offline or absent) over time. */
export interface Lanes {
  stateAt(place: number, atMs: number): LaneState;
}

/** Derives the lane state of each cluster node from the trace and the plan's faults. */
export class ClusterLanes implements Lanes {
  readonly #lifetimes: readonly Span[];
  readonly #spans: readonly Span[];

  constructor(lines: readonly TraceLine[], plan: Plan) {
    this.#lifetimes = lifetimes(lines);
    this.#spans = plan.faults.flatMap((fault): Span[] => {
      const { atMs } = fault;
      switch (fault.kind) {
        case "pause":
          return [{ state: "paused", place: fault.node, fromMs: atMs, untilMs: atMs + fault.forMs }];
        case "disconnect":
        case "slowConsumer":
          return [{ state: "offline", place: fault.node, fromMs: atMs, untilMs: atMs + fault.forMs }];
        case "busRestart":
          return [{ state: "offline", place: undefined, fromMs: atMs, untilMs: atMs + fault.forMs }];
        default:
          return [];
      }
    });
  }

  stateAt(place: number, atMs: number): LaneState {
    const isAt = (span: Span): boolean =>
      (span.place === undefined || span.place === place) && span.fromMs <= atMs && atMs < span.untilMs;
    if (!this.#lifetimes.some(isAt)) return "absent";
    return this.#spans.find(isAt)?.state ?? "up";
  }
}

/** Returns the time span from start to exit of each node incarnation. */
function lifetimes(lines: readonly TraceLine[]): readonly Span[] {
  const startTimes = new Map<number, number>();
  const spans: Span[] = [];
  const end = (place: number, untilMs: number): void => {
    const fromMs = startTimes.get(place);
    if (fromMs !== undefined) spans.push({ state: "up", place, fromMs, untilMs });
    startTimes.delete(place);
  };
  for (const { kind, place, text, atMs } of lines) {
    if (kind === "input" && text.startsWith("start")) startTimes.set(place, atMs);
    if (kind === "ended") end(place, atMs);
  }
  for (const place of [...startTimes.keys()]) end(place, Number.POSITIVE_INFINITY);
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
