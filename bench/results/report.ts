import type { Outcome, Reference, Row } from "../runner/contest-run.ts";
import type { MachineFacts } from "./machine-facts.ts";
import type { Summary } from "./statistics.ts";

/** Everything that one run has found: what `--json` writes. */
export interface BenchReport {
  readonly startedAt: string;
  readonly machine: MachineFacts;
  readonly quick: boolean;
  readonly rows: readonly Row[];
  readonly failures: readonly Failure[];
}

/** A benchmark that gave no row. */
export interface Failure {
  readonly name: string;
  readonly reason: string;
}

/** The first line of an error's message. A worker's message includes its stack. */
export function reasonOf(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).split("\n")[0] ?? "";
}

const HEADINGS = ["", "Rollcall", "range", "beside", "its figure", "ratio", "range", "wanted"] as const;

/** The columns that hold words. All others hold figures. */
const WORDS: ReadonlySet<number> = new Set([0, 3, 7]);

type Cells = readonly string[];

/** As Markdown: the figures, and what was done for each. */
export function writeReport(report: BenchReport): string {
  return [writeFigures(report), "", ...report.rows.flatMap(notesOf)].join("\n");
}

function writeFigures({ startedAt, machine, quick, rows, failures }: BenchReport): string {
  const failed = failures.flatMap(({ name, reason }) => ["", `**${name} failed:** ${reason}`]);
  if (rows.length === 0) return ["No benchmark finished.", ...failed].join("\n");
  const { cores, processor, system, node, natsServer, erlang, loadAverage } = machine;
  const peer = erlang === null ? ". Erlang was left out: `erl` is not on the PATH" : `, Erlang/OTP ${erlang}`;
  const counts = rows.map((row) => row.rounds);
  const [least, most] = [Math.min(...counts), Math.max(...counts)];
  const rounds =
    most === 1 ? "One round" : `Medians of ${least === most ? most : `${least} to ${most}`} rounds`;
  return [
    `${rounds} each, measured on ${startedAt.slice(0, 10)}: ${cores} cores (${processor}), ${system}, Node.js ${node}, nats-server ${natsServer}${peer}. Load average at the start: ${loadAverage.join(", ")}.`,
    ...(quick ? ["", "**A quick run:** it shows that the bench works, and judges nothing."] : []),
    "",
    ...tableOf(rows.flatMap((row) => linesOf(row, quick))),
    ...failed,
  ].join("\n");
}

/** @throws Error if the page has no place for figures */
export function replaceFigures(page: string, report: BenchReport): string {
  return replaceWritten(page, "bench", writeFigures(report));
}

/** Replaces what stands between the two lines that mark the part of an npm script in a page. */
export function replaceWritten(page: string, script: string, text: string, flags = "--docs"): string {
  const first = `<!-- Written by \`npm run ${script} -- ${flags}\`. -->`;
  const last = "<!-- End of what it writes. -->";
  const begin = page.indexOf(first);
  const end = page.indexOf(last, begin);
  if (begin < 0 || end < 0) throw new Error(`the page needs these two lines: ${first} and ${last}`);
  return `${page.slice(0, begin + first.length)}\n\n${text}\n\n${page.slice(end)}`;
}

function tableOf(lines: readonly Cells[]): readonly string[] {
  const widths = HEADINGS.map((heading, column) =>
    Math.max(3, heading.length, ...lines.map((cells) => cells[column]?.length ?? 0)),
  );
  const rule = widths.map((width, column) =>
    WORDS.has(column) ? "-".repeat(width) : `${"-".repeat(width - 1)}:`,
  );
  const write = (cells: Cells): string =>
    `| ${widths.map((width, column) => pad(cells[column] ?? "", width, column)).join(" | ")} |`;
  return [write(HEADINGS), write(rule), ...lines.map(write)];
}

function pad(cell: string, width: number, column: number): string {
  return WORDS.has(column) ? cell.padEnd(width) : cell.padStart(width);
}

/** One line for each reference, and one for each further figure. */
function linesOf(row: Row, quick: boolean): readonly Cells[] {
  const { name, unit, ours, references, wanted, better } = row;
  const [first, ...others] = references;
  const most = better === "less";
  const mark = joinMarks(
    markOf(wanted.figure, ours.figure.median, most, "", quick),
    markOf(wanted.ratio, first?.ratio.median, most, " ×", quick),
  );
  return [
    [`**${name}**, ${unit}`, ...figureCells(ours.figure), ...referenceCells(first), mark],
    ...others.map((other) => [
      "",
      "",
      "",
      ...referenceCells(other),
      markOf(wanted.ratios?.[other.name], other.ratio.median, most, " ×", quick),
    ]),
    ...Object.entries(ours.extras).flatMap(([extra, figure]) => extraLines(row, extra, figure, quick)),
  ];
}

/** One line for each reference that has this further figure, and at least one. */
function extraLines(
  { name, references, wanted }: Row,
  extra: string,
  ours: Summary,
  quick: boolean,
): readonly Cells[] {
  const [first = { cells: NO_REFERENCE, mark: "" }, ...others] = references.flatMap((reference) => {
    const theirs = reference.extras[extra];
    if (theirs === undefined) return [];
    const ratio = ours.median / theirs.median;
    const mark = markOf(wanted.extraRatios?.[reference.name]?.[extra], ratio, true, " ×", quick);
    return { cells: [reference.name, written(theirs.median), ratio.toFixed(2), ""], mark };
  });
  const firstMark = joinMarks(markOf(wanted.extras?.[extra], ours.median, true, "", quick), first.mark);
  return [
    [`${name}: ${extra}`, ...figureCells(ours), ...first.cells, firstMark],
    ...others.map(({ cells, mark }) => ["", "", "", ...cells, mark]),
  ];
}

function joinMarks(...marks: readonly string[]): string {
  return marks.filter((mark) => mark !== "").join("; ");
}

function figureCells(figure: Summary): Cells {
  return [written(figure.median), `${written(figure.min)} – ${written(figure.max)}`];
}

const NO_REFERENCE: Cells = ["", "", "", ""];

function referenceCells(reference: Reference | undefined): Cells {
  if (reference === undefined) return NO_REFERENCE;
  const { name, figure, ratio } = reference;
  const range = `${ratio.min.toFixed(2)} – ${ratio.max.toFixed(2)}`;
  return [name, written(figure.median), ratio.median.toFixed(2), range];
}

function markOf(
  wanted: number | undefined,
  found: number | undefined,
  most: boolean,
  unit: string,
  quick: boolean,
): string {
  if (wanted === undefined) return "";
  const text = `${most ? "≤" : "≥"} ${written(wanted)}${unit}`;
  // Of a few items nothing follows.
  if (quick || found === undefined) return text;
  const isReached = most ? found <= wanted : found >= wanted;
  return `${text} ${isReached ? "reached" : "missed"}`;
}

/** A figure means nothing without what was done for it. */
function notesOf({ name, what, items, rounds, itemBytes, ours, references }: Row): readonly string[] {
  const { toAll, toOne } = itemBytes;
  const bytes = toOne === 0 ? `${toAll} bytes` : `${toAll} bytes to all nodes and ${toOne} to single ones`;
  // A byte or so is what heartbeats come to.
  const sent = toAll + toOne <= 1 ? "" : `. Rollcall sends ${bytes} for an item`;
  const count = `${grouped(items)} ${items === 1 ? "item" : "items"} a round, ${rounds} ${rounds === 1 ? "round" : "rounds"}`;
  return [
    `- **${name}:** ${what}. ${count}${sent}`,
    ...[ours, ...references].map((outcome: Outcome) => `  - ${outcome.name}: ${outcome.does}`),
  ];
}

/** Three digits that count, or all before the point. */
export function written(figure: number): string {
  if (figure >= 100) return grouped(figure);
  if (Number.isInteger(figure)) return String(figure);
  return figure >= 10 ? figure.toFixed(1) : figure.toFixed(2);
}

function grouped(figure: number): string {
  return Math.round(figure)
    .toString()
    .replace(/\B(?=(\d{3})+$)/g, ",");
}
