// Runs a suite against the build: `test.ts quick|rest|all`. Further arguments go to Vitest, which then prints its own output.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createWriteStream, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { availableParallelism, constants, getPriority, setPriority } from "node:os";
import { createInterface } from "node:readline";
import { type Report, readReport, skippedFileLines, summarize } from "./count.ts";
import { provideOptionalPrograms } from "./optional-programs.ts";
import { needsOf, provideServers, whyUnmet } from "./test-needs.ts";
import { filesOf, projectOf, type Suite } from "./test-suites.ts";
import "./follow-parent.js";

const VITEST = ["node_modules/vitest/vitest.mjs", "run", "--mode", "built"];
const PROGRESS_DOTS = 60;
const SHOWN_FAILURES = 8;
/** It only stops hanging tests. Those of the quick suite take far less, even on a busy machine. */
const QUICK_TIMEOUT_MS = 180_000;

const [suite, ...vitestArguments] = process.argv.slice(2);
if (suite !== "quick" && suite !== "rest" && suite !== "all")
  throw new Error("Usage: test.ts quick|rest|all");

provideServers();
if (suite !== "quick") provideOptionalPrograms();

const skippedFiles: Record<string, readonly string[]> = {};
// A path may select any file.
const hasPath = vitestArguments[0]?.startsWith("-") === false;
const selected: Suite = hasPath ? "all" : suite;
const files = filesOf(selected).filter((file) => {
  const needs = projectOf(file) === "real" ? ["POSIX", ...needsOf(file)] : needsOf(file);
  const reasons = [...new Set(needs)].flatMap((need) => whyUnmet(need) ?? []);
  if (reasons.length > 0) skippedFiles[file] = reasons;
  return reasons.length === 0;
});

const folder = `.tmp/tests/${suite}`;
rmSync(folder, { recursive: true, force: true });
mkdirSync(folder, { recursive: true });
const timeoutMs = selected === "quick" ? QUICK_TIMEOUT_MS : undefined;
writeFileSync(`${folder}/plan.json`, JSON.stringify({ files, timeoutMs }));
const env = { ...process.env, TEST_PLAN: `${folder}/plan.json` };

const children: ChildProcess[] = [];
for (const signal of ["SIGINT", "SIGTERM"] as const)
  process.on(signal, () => {
    for (const child of children) child.kill(signal);
    console.log("\nInterrupted.");
    process.exit(128 + constants.signals[signal]);
  });

if (vitestArguments.length > 0) {
  const vitest = spawn(process.execPath, [...VITEST, ...vitestArguments], { env, stdio: "inherit" });
  children.push(vitest);
  const [status] = await once(vitest, "close");
  for (const line of skippedFileLines(Object.values(skippedFiles))) console.log(line);
  process.exit(status ?? 1);
}

console.log(`Running ${files.length} test files. The full output is in ${folder}/`);
let finishedFiles = 0;
const runs = await Promise.all([...new Set(files.map(projectOf))].map(runProject));
const report: Report = {
  numPassedTests: runs.reduce((sum, run) => sum + run.numPassedTests, 0),
  numFailedTests: runs.reduce((sum, run) => sum + run.numFailedTests, 0),
  testResults: runs.flatMap((run) => run.testResults),
  skippedFiles,
};
writeFileSync(`${folder}/report.json`, JSON.stringify(report));
const { hasPassed, lines } = summarize([report], { maxFailures: SHOWN_FAILURES });
console.log([` ${Math.round(process.uptime())} s`, ...lines].join("\n"));
process.exitCode = hasPassed ? 0 : 1;

/**
 * The projects run side by side. Unit tests only compute, while tests with real servers often wait. At a low priority, unit tests
 * fill those waits without delaying the servers. They get one worker per processor, because each worker loads the library again.
 */
async function runProject(project: "unit" | "real"): Promise<Report> {
  const [logFile, reportFile] = [`${folder}/${project}.log`, `${folder}/${project}.json`];
  const options = [
    "--project",
    project,
    "--reporter=default",
    "--reporter=json",
    `--outputFile.json=${reportFile}`,
  ];
  if (project === "unit") options.push(`--maxWorkers=${availableParallelism()}`);
  const vitest = spawn(process.execPath, [...VITEST, ...options], {
    env: { ...env, NO_COLOR: "1" },
    stdio: ["ignore", "pipe", "pipe"],
  });
  if (project === "unit" && vitest.pid !== undefined)
    setPriority(vitest.pid, Math.max(getPriority(), constants.priority.PRIORITY_BELOW_NORMAL));
  children.push(vitest);
  const log = createWriteStream(logFile);
  for (const output of [vitest.stdout, vitest.stderr]) output.pipe(log, { end: false });
  createInterface({ input: vitest.stdout }).on("line", showProgress);
  const [status] = await once(vitest, "close");
  log.end();
  const run = readReport(reportFile);
  if (status === 0 || run.testResults.some((file) => file.status === "failed")) return run;
  const message =
    "Vitest failed outside the tests, for example at an unhandled rejection. See the end of that file.";
  return {
    ...run,
    testResults: [...run.testResults, { name: logFile, status: "failed", message, assertionResults: [] }],
  };
}

function showProgress(line: string): void {
  if (!/\.test\.ts.*\d+ tests?\b/.test(line)) return;
  finishedFiles += 1;
  if (finishedFiles % Math.ceil(files.length / PROGRESS_DOTS) === 0) process.stdout.write(".");
}
