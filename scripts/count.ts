import { readFileSync } from "node:fs";
import { relative, sep } from "node:path";
import { skippedLines } from "./skipped.ts";

/** What is read of the report that the test runner writes with `--reporter=json`. */
export interface Report {
  readonly numPassedTests: number;
  readonly numFailedTests: number;
  readonly testResults: readonly {
    readonly name: string;
    readonly status: string;
    readonly message?: string;
    readonly assertionResults: readonly {
      readonly status: string;
      readonly fullName: string;
      readonly failureMessages?: readonly string[] | null;
    }[];
  }[];
  /** Added by `test.ts`: the files that it left out, with the reasons. */
  readonly skippedFiles?: Readonly<Record<string, readonly string[]>>;
}

export interface Count {
  readonly passed: number;
  readonly failed: number;
  /** The full names of the tests that did not run. */
  readonly skipped: readonly string[];
  /** Files that failed without a failed test: they did not load, or a hook of theirs threw. One failure each. */
  readonly broken: readonly string[];
}

export function count(report: Report): Count {
  const broken = report.testResults
    .filter(({ status, assertionResults }) => {
      return status === "failed" && assertionResults.every((test) => test.status !== "failed");
    })
    .map(({ name }) => name);
  return {
    passed: report.numPassedTests,
    failed: report.numFailedTests + broken.length,
    skipped: report.testResults
      .flatMap(({ assertionResults }) => assertionResults)
      .filter(({ status }) => status !== "passed" && status !== "failed")
      .map(({ fullName }) => fullName),
    broken,
  };
}

/** An error that quotes a program's output often has its cause a few lines down. */
const ERROR_LINES = 6;

/** The lines of each failure: the file and the test's name, then the start of the error, without its stack. */
function failuresOf({ testResults }: Report): readonly (readonly string[])[] {
  const describe = (title: string, message = ""): readonly string[] => {
    const lines = (message.trim() || "(no message)")
      .split("\n")
      .filter((line) => !/^\s*(at .*)?$/.test(line));
    return [`FAILED ${title}`, ...lines.slice(0, ERROR_LINES).map((line) => `  ${line}`)];
  };
  return testResults.flatMap(({ assertionResults, message, name, status }) => {
    const file = relative(process.cwd(), name).replaceAll(sep, "/");
    const failed = assertionResults.filter((test) => test.status === "failed");
    if (status === "failed" && failed.length === 0)
      return [describe(`${file}, before or around its tests`, message)];
    return failed.map((test) => describe(`${file} > ${test.fullName}`, test.failureMessages?.[0]));
  });
}

/** A missing report counts as one failure. */
export function readReport(file: string): Report {
  try {
    return JSON.parse(readFileSync(file, "utf8")) as Report;
  } catch (error) {
    const message = `the test runner left no report: ${error instanceof Error ? error.message : error}`;
    return {
      numPassedTests: 0,
      numFailedTests: 0,
      testResults: [{ name: file, status: "failed", message, assertionResults: [] }],
    };
  }
}

/** Returns the last lines of a test run: the failures, what was skipped, and "N passed, N failed". */
export function summarize(
  reports: readonly Report[],
  { failsOnSkip = false, maxFailures = Number.POSITIVE_INFINITY } = {},
): { readonly lines: readonly string[]; readonly hasPassed: boolean } {
  const runs = reports.map(count);
  const skippedTests = runs.flatMap((run) => run.skipped);
  const skippedFiles = reports.flatMap((report) => Object.values(report.skippedFiles ?? {}));
  const passed = runs.reduce((sum, run) => sum + run.passed, 0);
  const failed = runs.reduce(
    (sum, run) => sum + run.failed,
    failsOnSkip ? skippedTests.length + skippedFiles.length : 0,
  );
  const lines = [
    ...reports.flatMap(failuresOf).slice(0, maxFailures).flat(),
    ...skippedLines(skippedTests),
    ...skippedFileLines(skippedFiles),
    `${passed} passed, ${failed} failed`,
  ];
  return { lines, hasPassed: failed === 0 && runs.length > 0 && runs.every((run) => run.passed > 0) };
}

/** One line for each reason, with the number of files. @param files the reasons of each skipped file */
export function skippedFileLines(files: readonly (readonly string[])[]): readonly string[] {
  return [...new Set(files.flat())].map((reason) => {
    const { length } = files.filter((reasons) => reasons.includes(reason));
    return `${length} test ${length === 1 ? "file" : "files"} skipped: ${reason}`;
  });
}
