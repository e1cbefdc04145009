import { createIdShortener, type IdShortener, type NodeTimelines } from "./diagram-lanes.ts";
import type { TraceLine } from "./machine/trace-lines.ts";
import type { ViolationData } from "./run.ts";

/** Keeps a diagram short enough to read. */
const MAX_DIAGRAM_ROWS = 120;
const TIME_COLUMN_WIDTH = 11;
const DIAGRAM_LANE_WIDTH = 9;

/** One diagram row: an event on a node, or a message between two nodes. */
export interface DiagramRow {
  readonly atMs: number;
  readonly laneIndex: number;
  readonly from: number | undefined;
  readonly isLost: boolean;
  readonly text: string;
  /** How many identical consecutive rows were merged into this one. */
  repeatCount: number;
}

export interface Diagram {
  readonly laneIndexes: readonly number[];
  readonly rows: readonly DiagramRow[];
  /** How many earlier rows were dropped to fit the row limit. */
  readonly omittedRows: number;
  /** Returns the heading of a lane. */
  readonly diagramLaneTitle: (laneIndex: number) => string;
  readonly lanes: NodeTimelines;
  readonly violation: ViolationData;
}

/** Describes how to draw the runs of one workload as a diagram. */
export interface DiagramLegend<P> {
  readonly diagramLaneTitle: (laneIndex: number) => string;
  readonly lanesOf: (lines: readonly TraceLine[], plan: P) => NodeTimelines;
  /** True for trace lines that every diagram shows, such as faults and node starts. */
  readonly isLifecycleEvent: (line: TraceLine) => boolean;
  /** True for repetitive trace lines that diagrams leave out. */
  readonly isNoise: (line: TraceLine) => boolean;
}

/** Builds a space-time diagram of the events that relate to a violation: one lane per node, with time running down. */
export function drawDiagram<P>(
  lines: readonly TraceLine[],
  plan: P,
  legend: DiagramLegend<P>,
  violation: ViolationData,
): Diagram {
  const { diagramLaneTitle, lanesOf } = legend;
  const short = createIdShortener(lines);
  const subjects = findIdsMentionedInViolation(lines, violation.seen);
  const chosen = lines.filter((line) => isRelevantTraceLine(line, subjects, legend));
  const rows = mergeRepeatedRows(chosen.map((line) => toDiagramRow(line, short, diagramLaneTitle)));
  const shown = rows.slice(-MAX_DIAGRAM_ROWS);
  const laneIndexes = [
    ...new Set(lines.map(({ laneIndex }) => laneIndex).filter((laneIndex) => laneIndex >= 0)),
  ].sort((left, right) => left - right);
  return {
    laneIndexes,
    rows: shown,
    omittedRows: rows.length - shown.length,
    diagramLaneTitle,
    lanes: lanesOf(lines, plan),
    violation: { ...violation, seen: short(violation.seen) },
  };
}

/**
 * Renders the diagram as text: `●` event, `▶` message arrives, `✗` message lost, `▒` node paused, `┊` node
 * disconnected.
 */
export function diagramToText({
  laneIndexes,
  rows,
  omittedRows,
  diagramLaneTitle,
  lanes,
  violation,
}: Diagram): string {
  const head = `${"ms".padStart(TIME_COLUMN_WIDTH)}  ${laneIndexes.map((laneIndex) => diagramLaneTitle(laneIndex).padEnd(DIAGRAM_LANE_WIDTH)).join("")}`;
  const body = rows.map((row) => {
    const cells = laneIndexes.map((laneIndex) => lanes.stateAt(laneIndex, row.atMs));
    const times = row.repeatCount > 1 ? ` (${row.repeatCount} times)` : "";
    return `${row.atMs.toFixed(3).padStart(TIME_COLUMN_WIDTH)}  ${drawTextDiagramRow(laneIndexes, cells, row)}${row.text}${times}`;
  });
  const cut = omittedRows > 0 ? [`${" ".repeat(TIME_COLUMN_WIDTH)}  … ${omittedRows} rows before these`] : [];
  const end = `${violation.atMs.toFixed(3).padStart(TIME_COLUMN_WIDTH)}  ${violation.invariant}: ${violation.seen}`;
  return [head, ...cut, ...body, end].map((line) => line.trimEnd()).join("\n");
}

const DIAGRAM_LANE_SYMBOLS = { up: "│", paused: "▒", offline: "┊", absent: " " } as const;

function drawTextDiagramRow(
  laneIndexes: readonly number[],
  states: readonly (keyof typeof DIAGRAM_LANE_SYMBOLS)[],
  row: DiagramRow,
): string {
  const signs = Array.from(
    states.map((state) => DIAGRAM_LANE_SYMBOLS[state].padEnd(DIAGRAM_LANE_WIDTH)).join(""),
  );
  const at = laneIndexes.indexOf(row.laneIndex) * DIAGRAM_LANE_WIDTH;
  if (at < 0) return signs.join("");
  if (row.from === undefined) {
    signs[at] = "●";
    return signs.join("");
  }
  const begin = laneIndexes.indexOf(row.from) * DIAGRAM_LANE_WIDTH;
  const step = begin < at ? 1 : -1;
  for (let index = begin + step; index !== at; index += step) signs[index] = signs[index] === " " ? "─" : "┼";
  signs[begin] = "○";
  if (row.isLost) signs[at - step * 2] = "✗";
  else signs[at] = step > 0 ? "▶" : "◀";
  return signs.join("");
}

/** Returns the names, groups and processes that the violation mentions. If there are none, the violation is about nodes. */
function findIdsMentionedInViolation(lines: readonly TraceLine[], seen: string): ReadonlySet<string> {
  const known = new Set(lines.flatMap(({ about }) => about));
  const words = new Set(seen.split(/[\s:,;"'{}[\]()]+/));
  // Ignore bare node ids: they occur in nearly every trace line.
  const subjects = [...known].filter((one) => words.has(one) && (!one.includes("@") || one.includes("/")));
  return new Set(subjects);
}

function isRelevantTraceLine(
  line: TraceLine,
  subjects: ReadonlySet<string>,
  { isLifecycleEvent, isNoise }: Pick<DiagramLegend<never>, "isLifecycleEvent" | "isNoise">,
): boolean {
  if (isLifecycleEvent(line)) return true;
  if (isNoise(line)) return false;
  if (line.about.some((one) => subjects.has(one))) return true;
  return subjects.size === 0 && (line.kind === "lost" || line.kind === "receive" || line.kind === "input");
}

function toDiagramRow(
  { atMs, laneIndex, kind, text, from }: TraceLine,
  short: IdShortener,
  diagramLaneTitle: Diagram["diagramLaneTitle"],
): DiagramRow {
  const isMessage = kind === "receive" || kind === "lost";
  const way = isMessage ? `${diagramLaneTitle(from ?? -1)} → ${diagramLaneTitle(laneIndex)}  ` : "";
  const what = kind === "fault" ? `fault: ${text}` : kind === "lost" ? `${text}, lost` : text;
  return {
    atMs,
    laneIndex,
    from: isMessage ? from : undefined,
    isLost: kind === "lost",
    text: way + short(what),
    repeatCount: 1,
  };
}

/** Merges identical consecutive rows into one row with a count. */
function mergeRepeatedRows(rows: readonly DiagramRow[]): DiagramRow[] {
  const kept: DiagramRow[] = [];
  for (const row of rows) {
    const last = kept.at(-1);
    if (last !== undefined && last.text === row.text && last.laneIndex === row.laneIndex)
      last.repeatCount += 1;
    else kept.push(row);
  }
  return kept;
}
