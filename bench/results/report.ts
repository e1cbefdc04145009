import type { Outcome, Reference, Row } from "../runner/contest-run.ts";
import type { MachineFacts } from "./machine-facts.ts";
import { ratioOf, type Summary } from "./statistics.ts";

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

/** Rounds differ too much for a third digit to mean anything. */
const SIGNIFICANT_DIGITS = 2;

const HEADINGS = ["", "figure", "ratio"] as const;

type Cells = readonly string[];

/** As Markdown: the figures, and what was done for each. */
export function writeReport(report: BenchReport): string {
  return [writeFigures(report), "", ...report.rows.flatMap(notesOf)].join("\n");
}

function writeFigures(report: BenchReport): string {
  const { rows, failures } = report;
  const failed = failures.flatMap(({ name, reason }) => ["", `**${name} failed:** ${reason}`]);
  if (rows.length === 0) return ["No benchmark finished.", ...failed].join("\n");
  return [describeRun(report), "", ...tableOf(rows.flatMap(linesOf)), ...failed].join("\n");
}

/** The rounds, date, version and machine of a run. */
function describeRun({ startedAt, machine, quick, rows }: BenchReport): string {
  const { rollcall, cores, processor, system, node, natsServer, erlang, loadAverage } = machine;
  const peer = erlang === null ? ". Erlang was left out: `erl` is not on the PATH" : `, Erlang/OTP ${erlang}`;
  const counts = rows.map((row) => row.rounds);
  const [least, most] = [Math.min(...counts), Math.max(...counts)];
  const rounds =
    most === 1 ? "One round" : `Medians of ${least === most ? most : `${least} to ${most}`} rounds`;
  return [
    `${rounds} each, measured on ${startedAt.slice(0, 10)} with Rollcall ${rollcall}: ${cores} cores (${processor}), ${system}, Node.js ${node}, nats-server ${natsServer}${peer}. Load average at the start: ${loadAverage.join(", ")}.`,
    ...(quick ? ["", "**A quick run:** it shows that the bench works, and judges nothing."] : []),
  ].join("\n");
}

function tableOf(lines: readonly Cells[]): readonly string[] {
  const widths = HEADINGS.map((heading, column) =>
    Math.max(3, heading.length, ...lines.map((cells) => cells[column]?.length ?? 0)),
  );
  const rule = widths.map((width, column) =>
    column === 0 ? "-".repeat(width) : `${"-".repeat(width - 1)}:`,
  );
  const write = (cells: Cells): string =>
    `| ${widths.map((width, column) => pad(cells[column] ?? "", width, column)).join(" | ")} |`;
  return [write(HEADINGS), write(rule), ...lines.map(write)];
}

function pad(cell: string, width: number, column: number): string {
  return column === 0 ? cell.padEnd(width) : cell.padStart(width);
}

/** The main figure, and then each further figure. Each has a line for Rollcall, and one below it for each reference. */
function linesOf({ name, unit, ours, references, tableExtras }: Row): readonly Cells[] {
  const extras = Object.entries(ours.extras).filter(([extra]) => tableExtras?.includes(extra) ?? true);
  return [
    ourLine(`**${name}**, ${unit}`, ours.figure),
    ...references.map((other) => referenceLine(other.name, ours.figure, other.figure, ratioRange(other))),
    ...extras.flatMap(([extra, figure]) => [
      ourLine(`${name}: ${extra}`, figure),
      ...references.flatMap((other) => {
        const theirs = other.extras[extra];
        return theirs === undefined ? [] : [referenceLine(other.name, figure, theirs)];
      }),
    ]),
  ];
}

function ourLine(label: string, { median, min, max }: Summary): Cells {
  return [label, withRange(written(median), [written(min), written(max)])];
}

function referenceLine(name: string, ours: Summary, theirs: Summary, range: Cells = []): Cells {
  return [name, written(theirs.median), withRange(writeRatio(ratioOf(ours.median, theirs.median)), range)];
}

/** Leaves out a range that only repeats the figure. */
function withRange(figure: string, range: Cells): string {
  return range.every((end) => end === figure) ? figure : `${figure} (${range.join("–")})`;
}

function ratioRange(reference: Reference): Cells {
  // A report that was read from JSON has null in place of Infinity.
  const ratios = reference.ratios.map((ratio) => ratio ?? Number.POSITIVE_INFINITY);
  return [writeRatio(Math.min(...ratios)), writeRatio(Math.max(...ratios))];
}

/** Keeps trailing zeros, as in "1.0". */
export function writeRatio(ratio: number, digits = SIGNIFICANT_DIGITS): string {
  if (ratio === 0) return "0";
  return ratio.toLocaleString("en-US", {
    minimumSignificantDigits: digits,
    maximumSignificantDigits: digits,
  });
}

/** A figure means nothing without what was done for it. */
function notesOf({
  name,
  what,
  items,
  rounds,
  itemBytes,
  ours,
  references,
  tableExtras,
}: Row): readonly string[] {
  const { toAll, toOne } = itemBytes;
  const bytes = toOne === 0 ? `${toAll} bytes` : `${toAll} bytes to all nodes and ${toOne} to single ones`;
  // A byte or so is what heartbeats come to.
  const sent = toAll + toOne <= 1 ? "" : `. Rollcall sends ${bytes} for an item`;
  const count = `${grouped(items)} ${items === 1 ? "item" : "items"} a round, ${rounds} ${rounds === 1 ? "round" : "rounds"}`;
  return [
    `- **${name}:** ${what}. ${count}${sent}`,
    ...[ours, ...references].map((outcome: Outcome) => `  - ${outcome.name}: ${outcome.does}`),
    ...Object.entries(ours.extras)
      .filter(([extra]) => tableExtras?.includes(extra) === false)
      .map(([extra, { median }]) => `  - ${extra}: ${written(median)}`),
  ];
}

/** A measured figure. A count, such as 9 failed calls, gets no decimals. */
export function written(figure: number, digits = SIGNIFICANT_DIGITS): string {
  if (!Number.isInteger(figure)) return writeRatio(figure, digits);
  return figure.toLocaleString("en-US", { maximumSignificantDigits: digits });
}

/** An exact number, such as the size of a scenario. */
export function grouped(figure: number): string {
  return Math.round(figure)
    .toString()
    .replace(/\B(?=(\d{3})+$)/g, ",");
}
