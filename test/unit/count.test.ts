import { expect, test } from "vitest";
import { count, type Report } from "../../scripts/count.ts";
import { skippedLines, skippedTitle } from "../../scripts/skipped.ts";

function reportOf(files: Readonly<Record<string, readonly string[]>>, failed: readonly string[]): Report {
  const all = Object.values(files).flat();
  const having = (status: string) => all.filter((found) => found === status).length;
  return {
    numPassedTests: having("passed"),
    numFailedTests: having("failed"),
    testResults: Object.entries(files).map(([name, statuses]) => ({
      name,
      status: failed.includes(name) ? "failed" : "passed",
      assertionResults: statuses.map((status, index) => ({ status, fullName: `${name}${index}` })),
    })),
  };
}

test("the test counting script tallies passed, failed and skipped tests from the runner's report", () => {
  const report = reportOf({ a: ["passed", "failed", "skipped"], b: ["passed", "passed"] }, ["a"]);
  expect(count(report)).toEqual({ passed: 3, failed: 1, skipped: ["a2"], broken: [] });
});

test("a test file that fails to load counts as one failure", () => {
  expect(count(reportOf({ a: [], b: ["passed"] }, ["a"]))).toEqual({
    passed: 1,
    failed: 1,
    skipped: [],
    broken: ["a"],
  });
});

test("a test file whose setup hook throws counts as one failure", () => {
  const report = reportOf({ a: ["skipped", "skipped"] }, ["a"]);
  expect(count(report)).toEqual({ passed: 0, failed: 1, skipped: ["a0", "a1"], broken: ["a"] });
});

test("skipped tests are counted by their reason", () => {
  const s3 = skippedTitle("on a real server", "weed is not installed");
  expect(skippedLines([`${s3} saves`, "another", `${s3} > reads`])).toEqual([
    "2 skipped: weed is not installed",
    "1 skipped: left out by a filter, a failed hook or the test itself",
  ]);
});
