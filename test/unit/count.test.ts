import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { count, type Report, summarize } from "../../scripts/count.ts";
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

test("the test run summary lists each failed test and the start of its error just before the totals", () => {
  const assertionResults = [
    { status: "passed", fullName: "saves", failureMessages: [] },
    {
      status: "failed",
      fullName: "store reads",
      failureMessages: ["Error: lost\n    at read", "Error: later"],
    },
    { status: "skipped", fullName: "lists", failureMessages: [] },
  ];
  const report: Report = {
    numPassedTests: 1,
    numFailedTests: 1,
    testResults: [
      { name: resolve("test/a.test.ts"), status: "failed", assertionResults },
      { name: resolve("test/b.test.ts"), status: "failed", message: "No module\nmore", assertionResults: [] },
    ],
  };
  const folder = mkdtempSync(join(tmpdir(), "rollcall-summary-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, "report.json"), JSON.stringify(report));
  const words = ["--import", "tsx", "scripts/summarize.ts", join(folder, "report.json")];
  const { status, stdout } = spawnSync(process.execPath, words, { encoding: "utf8" });
  expect(stdout.split("\n")).toEqual([
    "FAILED test/a.test.ts > store reads",
    "  Error: lost",
    "FAILED test/b.test.ts, before or around its tests",
    "  No module",
    "  more",
    expect.stringContaining("1 skipped"),
    "1 passed, 3 failed",
    "",
  ]);
  expect(status).toBe(1);
});

test("a skipped file is reported with its reason, and fails only in CI", () => {
  const skippedFiles = { "a.test.ts": ["they need Linux"], "b.test.ts": ["they need Linux"] };
  const report: Report = { numPassedTests: 1, numFailedTests: 0, testResults: [], skippedFiles };
  expect(summarize([report])).toEqual({
    lines: ["2 test files skipped: they need Linux", "1 passed, 0 failed"],
    hasPassed: true,
  });
  expect(summarize([report], { failsOnSkip: true }).hasPassed).toBe(false);
});
