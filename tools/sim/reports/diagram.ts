import type { InvariantViolationInfo } from "../runner/run.ts";
import type { TraceLine } from "../state-machine/trace-lines.ts";
import {
  createNodeIdShortener,
  type NodeIdShortener,
  type NodeStatusHistory,
} from "./node-status-history.ts";

/** Keeps a diagram short enough to read. */
const MAX_DIAGRAM_ROWS = 120;
const TIME_COLUMN_WIDTH = 11;
const NODE_COLUMN_WIDTH = 9;

/** One diagram row: an event on a node, or a message between two nodes. */
export interface DiagramRow {
  readonly atMs: number;
  readonly nodeColumnIndex: number;
  readonly senderColumnIndex: number | undefined;
  readonly isMessageLost: boolean;
  readonly text: string;
  /** How many identical consecutive rows were merged into this one. */
  repeatCount: number;
}

export interface SequenceDiagram {
  readonly nodeColumnIndexes: readonly number[];
  readonly rows: readonly DiagramRow[];
  /** How many earlier rows were dropped to fit the row limit. */
  readonly omittedRowCount: number;
  /** Returns the heading of a column. */
  readonly columnTitle: (columnIndex: number) => string;
  readonly nodeStatusHistory: NodeStatusHistory;
  readonly invariantViolation: InvariantViolationInfo;
}

/** Describes how to draw the runs of one workload as a diagram. */
export interface DiagramConfig<P> {
  readonly columnTitle: (columnIndex: number) => string;
  readonly buildNodeStatusHistory: (lines: readonly TraceLine[], plan: P) => NodeStatusHistory;
  /** True for trace lines that every diagram shows, such as faults and node starts. */
  readonly isLifecycleEvent: (line: TraceLine) => boolean;
  /** True for repetitive trace lines that diagrams leave out. */
  readonly isHiddenInDiagram: (line: TraceLine) => boolean;
}

/** Builds a space-time diagram of the events that relate to a violation: one column per node, with time running down. */
export function buildSequenceDiagram<P>(
  lines: readonly TraceLine[],
  plan: P,
  legend: DiagramConfig<P>,
  violation: InvariantViolationInfo,
): SequenceDiagram {
  const { columnTitle, buildNodeStatusHistory } = legend;
  const short = createNodeIdShortener(lines);
  const subjects = findIdsInFailureMessage(lines, violation.seen);
  const chosen = lines.filter((line) => shouldDrawTraceLine(line, subjects, legend));
  const rows = mergeRepeatedRows(chosen.map((line) => toDiagramRow(line, short, columnTitle)));
  const shown = rows.slice(-MAX_DIAGRAM_ROWS);
  const nodeColumnIndexes = [
    ...new Set(
      lines.map(({ diagramColumnIndex }) => diagramColumnIndex).filter((columnIndex) => columnIndex >= 0),
    ),
  ].sort((left, right) => left - right);
  return {
    nodeColumnIndexes,
    rows: shown,
    omittedRowCount: rows.length - shown.length,
    columnTitle,
    nodeStatusHistory: buildNodeStatusHistory(lines, plan),
    invariantViolation: { ...violation, seen: short(violation.seen) },
  };
}

/**
 * Renders the diagram as text: `●` event, `▶` message arrives, `✗` message lost, `▒` node paused, `┊` node
 * disconnected.
 */
export function diagramToText({
  nodeColumnIndexes,
  rows,
  omittedRowCount,
  columnTitle,
  nodeStatusHistory,
  invariantViolation,
}: SequenceDiagram): string {
  const head = `${"ms".padStart(TIME_COLUMN_WIDTH)}  ${nodeColumnIndexes.map((columnIndex) => columnTitle(columnIndex).padEnd(NODE_COLUMN_WIDTH)).join("")}`;
  const body = rows.map((row) => {
    const cells = nodeColumnIndexes.map((columnIndex) =>
      nodeStatusHistory.nodeStatusAt(columnIndex, row.atMs),
    );
    const times = row.repeatCount > 1 ? ` (${row.repeatCount} times)` : "";
    return `${row.atMs.toFixed(3).padStart(TIME_COLUMN_WIDTH)}  ${formatDiagramRow(nodeColumnIndexes, cells, row)}${row.text}${times}`;
  });
  const cut =
    omittedRowCount > 0 ? [`${" ".repeat(TIME_COLUMN_WIDTH)}  … ${omittedRowCount} rows before these`] : [];
  const end = `${invariantViolation.atMs.toFixed(3).padStart(TIME_COLUMN_WIDTH)}  ${invariantViolation.invariant}: ${invariantViolation.seen}`;
  return [head, ...cut, ...body, end].map((line) => line.trimEnd()).join("\n");
}

const NODE_STATUS_SYMBOLS = { up: "│", paused: "▒", offline: "┊", absent: " " } as const;

function formatDiagramRow(
  columnIndexes: readonly number[],
  states: readonly (keyof typeof NODE_STATUS_SYMBOLS)[],
  row: DiagramRow,
): string {
  const signs = Array.from(
    states.map((state) => NODE_STATUS_SYMBOLS[state].padEnd(NODE_COLUMN_WIDTH)).join(""),
  );
  const at = columnIndexes.indexOf(row.nodeColumnIndex) * NODE_COLUMN_WIDTH;
  if (at < 0) return signs.join("");
  if (row.senderColumnIndex === undefined) {
    signs[at] = "●";
    return signs.join("");
  }
  const begin = columnIndexes.indexOf(row.senderColumnIndex) * NODE_COLUMN_WIDTH;
  const step = begin < at ? 1 : -1;
  for (let index = begin + step; index !== at; index += step) signs[index] = signs[index] === " " ? "─" : "┼";
  signs[begin] = "○";
  if (row.isMessageLost) signs[at - step * 2] = "✗";
  else signs[at] = step > 0 ? "▶" : "◀";
  return signs.join("");
}

/** Returns the names, groups and processes that the violation mentions. If there are none, the violation is about nodes. */
function findIdsInFailureMessage(lines: readonly TraceLine[], seen: string): ReadonlySet<string> {
  const known = new Set(lines.flatMap(({ mentionedNamesAndIds }) => mentionedNamesAndIds));
  const words = new Set(seen.split(/[\s:,;"'{}[\]()]+/));
  // Ignore bare node ids: they occur in nearly every trace line.
  const subjects = [...known].filter((one) => words.has(one) && (!one.includes("@") || one.includes("/")));
  return new Set(subjects);
}

function shouldDrawTraceLine(
  line: TraceLine,
  subjects: ReadonlySet<string>,
  {
    isLifecycleEvent,
    isHiddenInDiagram,
  }: Pick<DiagramConfig<never>, "isLifecycleEvent" | "isHiddenInDiagram">,
): boolean {
  if (isLifecycleEvent(line)) return true;
  if (isHiddenInDiagram(line)) return false;
  if (line.mentionedNamesAndIds.some((one) => subjects.has(one))) return true;
  return subjects.size === 0 && (line.kind === "lost" || line.kind === "receive" || line.kind === "input");
}

function toDiagramRow(
  { atMs, diagramColumnIndex, kind, text, senderNodeIndex }: TraceLine,
  short: NodeIdShortener,
  columnTitle: SequenceDiagram["columnTitle"],
): DiagramRow {
  const isMessage = kind === "receive" || kind === "lost";
  const way = isMessage ? `${columnTitle(senderNodeIndex ?? -1)} → ${columnTitle(diagramColumnIndex)}  ` : "";
  const what = kind === "fault" ? `fault: ${text}` : kind === "lost" ? `${text}, lost` : text;
  return {
    atMs,
    nodeColumnIndex: diagramColumnIndex,
    senderColumnIndex: isMessage ? senderNodeIndex : undefined,
    isMessageLost: kind === "lost",
    text: way + short(what),
    repeatCount: 1,
  };
}

/** Merges identical consecutive rows into one row with a count. */
function mergeRepeatedRows(rows: readonly DiagramRow[]): DiagramRow[] {
  const kept: DiagramRow[] = [];
  for (const row of rows) {
    const last = kept.at(-1);
    if (last !== undefined && last.text === row.text && last.nodeColumnIndex === row.nodeColumnIndex)
      last.repeatCount += 1;
    else kept.push(row);
  }
  return kept;
}
