import type { Benchmark } from "../contest.ts";
import type { Outcome } from "../runner/contest-run.ts";
import { WorkerError } from "../runner/worker-process.ts";
import { reasonOf, writeRatio, written } from "./report.ts";
import { summarize } from "./statistics.ts";

/** Student's t for a two-sided 95 % interval, by degrees of freedom from 1. The last one stands for all higher ones. */
const T_95 = [12.71, 4.3, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23, 2.2, 2.18, 2.16, 2.14, 2.13];

/** One more than on the pages, because a comparison must show changes of a few percent. */
const DIGITS = 3;

/** One row on both commits, in processes that were started for this pass. */
export interface Pass {
  readonly now: Outcome;
  readonly before: Outcome;
}

/** How one quantity has changed. Ratios are today's figure divided by the other commit's. */
export interface Change {
  readonly now: number;
  readonly before: number;
  readonly ratio: number;
  /** The 95 % confidence interval of the ratio. Undefined after a single pass, or if only one side had a figure of 0. */
  readonly interval: readonly [low: number, high: number] | undefined;
}

interface JudgedChange {
  readonly verdict: "better" | "worse" | "within the noise";
  readonly figure: Change;
}

export type Comparison = { readonly name: string } & (
  | { readonly verdict: "skipped" | "failed"; readonly reason: string }
  | (JudgedChange & {
      readonly unit: string;
      /** The further figures, by their names. Less is better. */
      readonly extras: Readonly<Record<string, JudgedChange>>;
      /** Per item, in all processes of Rollcall. The servers are not included. */
      readonly cpuMicroseconds: Change;
      readonly allocatedBytes: Change;
    })
);

/** The noise is taken from the differences between passes, because the rounds of one process share its compiled code and heap. */
export function compare(
  { better, name, unit }: Pick<Benchmark, "better" | "name" | "unit">,
  passes: readonly Pass[],
): Comparison {
  const pairsOf = (read: (outcome: Outcome) => number): Pairs =>
    passes.map(({ now, before }) => [read(now), read(before)]);
  const extras = Object.keys(passes[0]?.now.extras ?? {}).map((extra) => {
    const pairs = pairsOf((outcome) => outcome.extras[extra]?.median ?? Number.NaN);
    return [extra, judge(pairs, "less")] as const;
  });
  const figures = pairsOf((outcome) => outcome.figure.median);
  return {
    name,
    unit,
    ...judge(figures, better),
    extras: Object.fromEntries(extras),
    cpuMicroseconds: change(pairsOf((outcome) => outcome.cost.cpuMicroseconds.median)),
    allocatedBytes: change(pairsOf((outcome) => outcome.cost.allocatedBytes.median)),
  };
}

type Pairs = readonly (readonly [now: number, before: number])[];

function judge(pairs: Pairs, better: Benchmark["better"]): JudgedChange {
  const figure = change(pairs);
  const differences = pairs.map(([now, before]) => now - before);
  // A figure of 0 on one side leaves the ratio without an interval. Then the differences decide.
  const [low = 0, high = 0] = figure.interval?.map(Math.log) ?? intervalOf(differences) ?? [];
  const isHigher = low > 0;
  const verdict =
    !isHigher && !(high < 0) ? "within the noise" : isHigher === (better === "more") ? "better" : "worse";
  return { verdict, figure };
}

function change(pairs: Pairs): Change {
  // Both figures can be 0, such as failed reads.
  const logs = pairs.map(([now, before]) => (now === before ? 0 : Math.log(now / before)));
  const interval = intervalOf(logs);
  return {
    now: summarize(pairs.map(([now]) => now)).median,
    before: summarize(pairs.map(([, before]) => before)).median,
    ratio: Math.exp(meanOf(logs)),
    interval: interval && [Math.exp(interval[0]), Math.exp(interval[1])],
  };
}

function meanOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/** The 95 % confidence interval of the mean. */
function intervalOf(values: readonly number[]): Change["interval"] {
  const mean = meanOf(values);
  const variance = values.reduce((sum, value) => sum + (value - mean) ** 2, 0) / (values.length - 1);
  const margin =
    (T_95[Math.min(values.length - 1, T_95.length) - 1] ?? Number.NaN) * Math.sqrt(variance / values.length);
  return Number.isFinite(margin) ? [mean - margin, mean + margin] : undefined;
}

/** The other commit may lack a feature or a fix that a row needs. No other failure counts as a reason to skip it. */
export function describeFailure(name: string, error: unknown, otherProgram: string): Comparison {
  const isOtherCommit = error instanceof WorkerError && error.program === otherProgram;
  return { name, verdict: isOtherCommit ? "skipped" : "failed", reason: reasonOf(error) };
}

/** As rows of a Markdown table: one for each figure. */
export function writeComparison(commit: string, row: Comparison): string {
  if ("reason" in row) {
    const shown = row.verdict === "skipped" ? `skipped, fails on ${commit}` : "**failed**";
    return `| ${row.name} | | | | ${shown}: ${row.reason} | | |`;
  }
  const pair = ({ now, before }: Change): string => `${written(before, DIGITS)} → ${written(now, DIGITS)}`;
  const ratioText = (ratio: number): string => writeRatio(ratio, ratio < 1 ? DIGITS - 1 : DIGITS);
  const line = (label: string, { figure, verdict }: JudgedChange, costs: readonly string[]): string => {
    const interval = figure.interval?.map(ratioText).join(" – ") ?? "";
    const shown = verdict === "worse" ? "**worse**" : verdict;
    return `| ${[label, pair(figure), ratioText(figure.ratio), interval, shown, ...costs].join(" | ")} |`;
  };
  return [
    line(`${row.name}, ${row.unit}`, row, [pair(row.cpuMicroseconds), pair(row.allocatedBytes)]),
    ...Object.entries(row.extras).map(([extra, judged]) => line(`${row.name}: ${extra}`, judged, ["", ""])),
  ].join("\n");
}

/** As Markdown. */
export function writeComparisons(commit: string, comparisons: readonly Comparison[]): string {
  return [
    `| | ${commit} → now | ratio | 95 % interval | | processor µs per item | allocated bytes per item |`,
    "| --- | ---: | ---: | ---: | --- | ---: | ---: |",
    ...comparisons.map((row) => writeComparison(commit, row)),
  ].join("\n");
}
