import type { Outcome, Reference, Row } from "./contest-run.ts";
import type { MachineFacts } from "./machine.ts";
import type { Summary } from "./statistics.ts";

/** Everything that one run has found: what `--json` writes. */
export interface BenchReport {
  readonly startedAt: string;
  readonly machine: MachineFacts;
  readonly quick: boolean;
  readonly rows: readonly Row[];
}

const HEADINGS = ["", "Rollcall", "range", "beside", "its figure", "ratio", "range", "wanted"] as const;

/** The columns that hold words. All others hold figures. */
const WORDS: ReadonlySet<number> = new Set([0, 3, 7]);

type Cells = readonly string[];

/** As Markdown: the figures, and what was done for each. */
export function writeReport(report: BenchReport): string {
  return [writeFigures(report), "", ...report.rows.flatMap(notesOf)].join("\n");
}

function writeFigures({ startedAt, machine, quick, rows }: BenchReport): string {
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
  ].join("\n");
}

/** @throws Error if the page has no place for figures */
export function replaceFigures(page: string, report: BenchReport): string {
  return replaceWritten(page, "bench", writeFigures(report));
}

/** Replaces what stands between the two lines that mark the part of an npm script in a page. */
export function replaceWritten(page: string, script: string, text: string): string {
  const first = `<!-- Written by \`npm run ${script} -- --docs\`. -->`;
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
  const marks = [
    markOf(wanted.figure, ours.figure, most, "", quick),
    markOf(wanted.ratio, first?.ratio, most, " ×", quick),
  ];
  const mark = marks.filter((text) => text !== "").join("; ");
  return [
    [`**${name}**, ${unit}`, ...figureCells(ours.figure), ...referenceCells(first), mark],
    ...others.map((other) => [
      "",
      "",
      "",
      ...referenceCells(other),
      markOf(wanted.ratios?.[other.name], other.ratio, most, " ×", quick),
    ]),
    ...Object.entries(ours.extras).flatMap(([extra, figure]) => {
      const [beside, ...more] = references.flatMap((reference) => extraCells(reference, extra, figure));
      const extraMark = markOf(wanted.extras?.[extra], figure, true, "", quick);
      return [
        [`${name}: ${extra}`, ...figureCells(figure), ...(beside ?? NO_REFERENCE), extraMark],
        ...more.map((cells) => ["", "", "", ...cells, ""]),
      ];
    }),
  ];
}

function figureCells(figure: Summary): Cells {
  return [written(figure.median), `${written(figure.min)} – ${written(figure.max)}`];
}

const NO_REFERENCE: Cells = ["", "", "", ""];

/** None, if the reference has no such figure. */
function extraCells({ name, extras }: Reference, extra: string, ours: Summary): readonly Cells[] {
  const theirs = extras[extra];
  if (theirs === undefined) return [];
  return [[name, written(theirs.median), (ours.median / theirs.median).toFixed(2), ""]];
}

function referenceCells(reference: Reference | undefined): Cells {
  if (reference === undefined) return NO_REFERENCE;
  const { name, figure, ratio } = reference;
  const range = `${ratio.min.toFixed(2)} – ${ratio.max.toFixed(2)}`;
  return [name, written(figure.median), ratio.median.toFixed(2), range];
}

function markOf(
  wanted: number | undefined,
  found: Summary | undefined,
  most: boolean,
  unit: string,
  quick: boolean,
): string {
  if (wanted === undefined) return "";
  const text = `${most ? "≤" : "≥"} ${written(wanted)}${unit}`;
  // Of a few items nothing follows.
  if (quick || found === undefined) return text;
  const isReached = most ? found.median <= wanted : found.median >= wanted;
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
