import { relative } from "node:path";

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

/** Two lines for each failure: the file and the test's name, then the first line of the error. */
export function failureLines({ testResults }: Report): readonly string[] {
  const describe = (title: string, message = ""): readonly string[] => [
    `FAILED ${title}`,
    `  ${message.trim().split("\n", 1)[0] || "(no message)"}`,
  ];
  return testResults.flatMap(({ assertionResults, message, name, status }) => {
    const file = relative(process.cwd(), name);
    const failed = assertionResults.filter((test) => test.status === "failed");
    if (status === "failed" && failed.length === 0)
      return describe(`${file}, before or around its tests`, message);
    return failed.flatMap((test) => describe(`${file} > ${test.fullName}`, test.failureMessages?.[0]));
  });
}
