// Adds up the reports of test runs. Ends with "N passed, N failed", and fails unless each run had tests and all passed.
import { readFileSync } from "node:fs";
import { count, failureLines, type Report } from "./count.ts";
import { skippedLines } from "./skipped.ts";

const reports = process.argv.slice(2).map(read);
const runs = reports.map(count);
const passed = runs.reduce((sum, run) => sum + run.passed, 0);
const failed = runs.reduce((sum, run) => sum + run.failed, 0);
for (const line of skippedLines(runs.flatMap((run) => run.skipped))) console.log(line);
for (const line of reports.flatMap(failureLines)) console.log(line);
if (passed + failed === 0) console.log("no test ran");
console.log(`${passed} passed, ${failed} failed`);
process.exitCode = failed > 0 || passed === 0 || runs.some((run) => run.passed === 0) ? 1 : 0;

function read(file: string): Report {
  try {
    return JSON.parse(readFileSync(file, "utf8")) as Report;
  } catch (error) {
    console.log(`the test runner left no report: ${error instanceof Error ? error.message : error}`);
    return { numPassedTests: 0, numFailedTests: 0, testResults: [] };
  }
}
