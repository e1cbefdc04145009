// Measures suites, each at one size, and prints their rows as JSON.
import { type Measured, measure } from "./measure.ts";
import { Stage, type Surroundings } from "./stage.ts";
import { SUITES } from "./suites.ts";

export interface Task {
  readonly suite: string;
  readonly size: number;
  /** Only the rows whose name contains one of these. */
  readonly filters: readonly string[];
}

export interface Job {
  readonly around: Surroundings;
  readonly tasks: readonly Task[];
  readonly isQuick: boolean;
}

export interface Result {
  readonly suite: string;
  readonly size: number;
  readonly rows: readonly Measured[];
}

const { around, isQuick, tasks }: Job = JSON.parse(process.argv[2] ?? "");
const results: Result[] = [];
for (const { filters, size, suite } of tasks) {
  const stage = await Stage.start(around, suite);
  const all = (await SUITES.find(({ name }) => name === suite)?.open(stage, size)) ?? [];
  const selected = all.filter(({ name }) => filters.some((filter) => name.includes(filter)));
  if (selected.length === 0)
    throw new Error(`No row of ${suite} was selected. It has: ${all.map(({ name }) => name).join("; ")}.`);
  await stage.settle();
  const rows: Measured[] = [];
  for (const row of selected) rows.push(await measure(stage, row, isQuick));
  results.push({ suite, size, rows });
}
// The servers and the folder are the parent's, so nothing here needs to be closed.
process.stdout.write(JSON.stringify(results), () => process.exit());
