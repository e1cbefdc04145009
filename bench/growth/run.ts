// `npm run bench:growth`: what one item costs among few and among many. See docs/internals/benchmarks.md.
import { execFile } from "node:child_process";
import { cpus } from "node:os";
import { parseArgs, promisify } from "node:util";
import { rollcallVersion } from "../results/machine-facts.ts";
import { buildWorkers } from "../runner/build.ts";
import { TIMEOUT_MS } from "./load/pair.ts";
import { HEADING, measureRow, selectScenarios } from "./load/table.ts";
import { type Curve, writeTable } from "./report.ts";
import type { GrowthOptions } from "./worker.ts";

const USAGE = `npm run bench:growth -- [options]

  --load NAMES      fills limits and backlogs instead: all, limits, backlogs, or names such as monitors,clashes
  --to-limit WHAT   only names, members, groups or subscribers, and up to a million
  --quick           few items: to see that it runs, not for figures`;

/** A garbage collection must neither go on into the time of the next step, nor shrink the heap by unused code. */
const NODE_OPTIONS = [
  "--expose-gc",
  "--single-threaded-gc",
  "--no-flush-bytecode",
  "--max-old-space-size=4096",
];

const interruption = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => interruption.abort());

try {
  const {
    help,
    quick = false,
    load,
    "to-limit": toLimit,
  } = parseArgs({
    options: {
      help: { type: "boolean", short: "h" },
      quick: { type: "boolean" },
      load: { type: "string" },
      "to-limit": { type: "string" },
    },
  }).values;
  if (help) console.log(USAGE);
  else if (load !== undefined) await measureLoad(load, quick);
  else print(await measure({ quick, toLimit }));
} catch (error) {
  process.exitCode = 1;
  console.error(error instanceof Error ? error.message : error);
}

async function measure(options: GrowthOptions): Promise<readonly Curve[]> {
  using build = buildWorkers();
  return await runWorker(build.growthWorker, options);
}

async function measureLoad(names: string, quick: boolean): Promise<void> {
  const scenarios = selectScenarios(names);
  using build = buildWorkers();
  console.log(`Processor time, ${measuredOn()}.\n\n${HEADING}`);
  for (const scenario of scenarios) {
    const { row, isOk } = await measureRow(scenario, quick, (options) =>
      runWorker(build.loadWorker, options, TIMEOUT_MS),
    );
    interruption.signal.throwIfAborted();
    console.log(row);
    if (!isOk) process.exitCode = 1;
  }
}

async function runWorker<T>(program: string, options: object, timeout = 0): Promise<T> {
  const words = [...NODE_OPTIONS, program, JSON.stringify(options)];
  const running = promisify(execFile)(process.execPath, words, { signal: interruption.signal, timeout });
  const { stdout, stderr } = await running.catch((error) => {
    throw error.killed === true ? new Error(`The measurement did not finish in ${timeout} ms.`) : error;
  });
  process.stderr.write(stderr);
  return JSON.parse(stdout);
}

function measuredOn(): string {
  const machine = `${cpus().length} cores (${cpus()[0]?.model}), Node.js ${process.version}`;
  return `measured on ${new Date().toISOString().slice(0, 10)} with Rollcall ${rollcallVersion()}: ${machine}`;
}

function print(curves: readonly Curve[]): void {
  if (curves.length === 0) throw new Error(`--to-limit names nothing that is measured.\n\n${USAGE}`);
  console.log(`Processor time and memory per item, ${measuredOn()}.\n\n${writeTable(curves)}`);
}
