import { readFileSync, writeFileSync } from "node:fs";
import type { Outcome, Row } from "../runner/contest-run.ts";
import { BEST_RIVAL, type Line, REFERENCE_LABELS, type Source, TABLES, type Table } from "./labels.ts";
import { type BenchReport, writeRatio, written } from "./report.ts";
import { ratioOf } from "./statistics.ts";

export const PAGE = "docs/benchmarks.md";

const NOT_MEASURED = "–";

interface Figure {
  readonly contestant: string;
  readonly median: number;
  readonly better: Row["better"];
}

/**
 * Writes one run into the page. The report may be the parsed file of `--json-file`. A table names one run, so it changes only
 * if this run has all its benchmarks.
 *
 * @throws Error if the page lacks a marker. The page is not changed then.
 */
export function writePages(report: BenchReport, path = PAGE): void {
  let page = readFileSync(path, "utf8");
  for (const [name, table] of Object.entries(TABLES)) {
    if (!benchmarksOf(table).every((benchmark) => report.rows.some((row) => row.name === benchmark)))
      continue;
    page = replaceTable(page, name, `${writeTable(table, report.rows)}\n\n${writeCaption(table, report)}`);
  }
  writeFileSync(path, page);
}

/** Replaces what stands between the two lines that mark a table. */
function replaceTable(page: string, name: string, text: string): string {
  const first = `<!-- Written by \`npm run bench -- --docs\`: ${name}. -->`;
  const last = "<!-- End of what it writes. -->";
  const begin = page.indexOf(first);
  const end = page.indexOf(last, begin);
  if (begin < 0 || end < 0) throw new Error(`the page needs these two lines: ${first} and ${last}`);
  return `${page.slice(0, begin)}${first}\n\n${text}\n\n${page.slice(end)}`;
}

export function benchmarksOf({ lines }: Table): readonly string[] {
  return [...new Set(lines.flatMap(([, ...sources]) => sources.map(({ benchmark }) => benchmark)))];
}

function writeCaption({ headings }: Table, { startedAt, machine }: BenchReport): string {
  const { rollcall, cores, processor, node, erlang } = machine;
  const otp = headings.includes("Erlang") && erlang !== null ? `, Erlang/OTP ${erlang}` : "";
  return `Rollcall ${rollcall}, ${startedAt.slice(0, 10)}, ${cores} cores (${processor}), Node.js ${node}${otp}.`;
}

function writeTable({ kind, headings, lines }: Table, rows: readonly Row[]): string {
  const textColumns = kind === "named ratio" ? [0, 2] : [0];
  const rule = headings.map((_, column) => (textColumns.includes(column) ? "---" : "--:"));
  return [headings, rule, ...lines.map((line) => cellsOf(kind, line, rows))]
    .map((cells) => `| ${headings.map((_, column) => cells[column] ?? "").join(" | ")} |`)
    .join("\n");
}

function cellsOf(kind: Table["kind"], [label, ...sources]: Line, rows: readonly Row[]): readonly string[] {
  const figures = sources.map((source) => findFigure(source, rows));
  if (kind === "figures") return [label, ...figures.map(figureCell)];
  const [ours, theirs] = figures;
  const name = theirs?.contestant ?? NOT_MEASURED;
  return [
    label,
    // A line without a label continues the one above it.
    label === "" ? "" : figureCell(ours),
    ...(kind === "named ratio" ? [REFERENCE_LABELS[name] ?? name] : []),
    figureCell(theirs),
    ours === undefined || theirs === undefined ? NOT_MEASURED : ratioCell(ours, theirs),
  ];
}

function findFigure({ benchmark, reference, extra }: Source, rows: readonly Row[]): Figure | undefined {
  const row = rows.find(({ name }) => name === benchmark);
  const outcome = row && findOutcome(row, reference, extra);
  if (row === undefined || outcome === undefined) return undefined;
  const summary = extra === undefined ? outcome.figure : outcome.extras[extra];
  const better = extra === undefined ? row.better : "less";
  return summary && { contestant: outcome.name, median: summary.median, better };
}

function findOutcome(
  { ours, references }: Row,
  reference: Source["reference"],
  extra?: string,
): Outcome | undefined {
  if (reference === undefined) return ours;
  if (reference !== BEST_RIVAL) return references.find(({ name }) => name === reference);
  if (extra === undefined) return references[0];
  const medianOf = ({ extras }: Outcome): number => extras[extra]?.median ?? Number.POSITIVE_INFINITY;
  return [...references].sort((a, b) => medianOf(a) - medianOf(b))[0];
}

function figureCell(figure: Figure | undefined): string {
  return figure === undefined ? NOT_MEASURED : written(figure.median);
}

/** Bold where Rollcall loses by enough to show in the printed ratio. */
function ratioCell(ours: Figure, theirs: Figure): string {
  const ratio = ratioOf(ours.median, theirs.median);
  const text = writeRatio(ratio);
  const loses = ours.better === "more" ? ratio < 1 : ratio > 1;
  return loses && text !== writeRatio(1) ? `**${text}**` : text;
}
