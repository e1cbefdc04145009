import { describe, expect, test } from "vitest";
import { type BenchReport, writeRatio, writeReport, written } from "../../../bench/results/report.ts";
import type { Outcome, Row } from "../../../bench/runner/contest-run.ts";

const outcome: Outcome = {
  name: "rollcall",
  does: "joins groups",
  spans: [],
  cost: { cpuMicroseconds: { median: 1, min: 1, max: 1 }, allocatedBytes: { median: 0, min: 0, max: 0 } },
  figures: [],
  figure: { median: 1_000, min: 900, max: 1_100 },
  extras: { "longest wait, ms": { median: 7, min: 6, max: 8 } },
};
const row: Row = {
  name: "joins",
  what: "processes joined to groups",
  unit: "joins a second",
  better: "more",
  items: 100,
  rounds: 2,
  itemBytes: { toAll: 40, toOne: 0 },
  ours: outcome,
  references: [
    {
      ...outcome,
      name: "plain publish",
      figure: { median: 2_500, min: 2_000, max: 3_000 },
      ratios: [0.3, 0.55],
    },
    { ...outcome, name: "plain request", figure: { median: 500, min: 300, max: 700 }, ratios: [1.29, 3.67] },
  ],
};

function bench(rows: readonly Row[], quick: boolean): BenchReport {
  const machine = {
    rollcall: "1.2.3",
    cores: 2,
    processor: "some processor",
    system: "Linux",
    node: "v20",
    natsServer: "2.10",
    erlang: null,
    loadAverage: [0, 0, 0],
  };
  return { startedAt: "2026-01-02T03:04:05Z", machine, quick, rows, failures: [] };
}

function reportOf(rows: readonly Row[], quick = false): string {
  return writeReport(bench(rows, quick));
}

describe("the benchmark report", () => {
  test("the benchmark report is an aligned Markdown table that includes baselines and extra metrics", () => {
    const lines = reportOf([row]).split("\n");
    const table = lines.filter((line) => line.startsWith("|"));
    expect(new Set(table.map((line) => line.length)).size).toBe(1);
    expect(new Set(table.map((line) => line.split("|").length)).size).toBe(1);
    expect(table.join("\n")).toMatch(
      /joins a second .* 1,000 \(900–1,100\) .*\n\| plain publish .* 0\.40 \(0\.30–0\.55\) .*\n\| plain request .* 2\.0 .*\n.*longest wait, ms .* 7 /,
    );
  });

  test("the benchmark report says when it is of a quick run", () => {
    const report = reportOf([row], true);
    expect(report).toContain("it shows that the bench works, and judges nothing");
  });

  test("the benchmark report names the Erlang release, or says that Erlang was skipped", () => {
    const without = bench([row], false);
    expect(writeReport(without)).toContain("Erlang was left out");
    const report = writeReport({ ...without, machine: { ...without.machine, erlang: "25" } });
    expect(report).toContain("Erlang/OTP 25");
    expect(report).not.toContain("left out");
  });
});

test("a failed benchmark is listed below the other rows", () => {
  const report = writeReport({ ...bench([row], false), failures: [{ name: "calls", reason: "timeout" }] });
  expect(report).toMatch(/\| \*\*joins\*\*.*\*\*calls failed:\*\* timeout/s);
});

test.each([
  [34 / 39_659, "0.00086"],
  [0.058, "0.058"],
  [0, "0"],
  [1, "1.0"],
  [9.96, "10"],
  [697.12, "700"],
])("the ratio %d is written as %s", (ratio, text) => {
  expect(writeRatio(ratio)).toBe(text);
});

test.each([
  [1_274_933, "1,300,000"],
  [99.8, "100"],
  [8.02, "8.0"],
  [9, "9"],
])("the figure %d is written as %s", (figure, text) => {
  expect(written(figure)).toBe(text);
});

test("a range that only repeats its figure is left out", () => {
  const ours = { ...outcome, figure: { median: 210, min: 208, max: 212 } };
  expect(reportOf([{ ...row, ours }])).toMatch(/joins a second +\| +210 \|/);
});

test("an infinite ratio survives saving the report as JSON", () => {
  const references = [{ ...outcome, ratios: [1, Number.POSITIVE_INFINITY] }];
  expect(reportOf(JSON.parse(JSON.stringify([{ ...row, references }])))).toContain("1.0–∞");
});

test("extra metrics that a benchmark leaves out of the table are listed below it", () => {
  const ours = { ...outcome, extras: { ...outcome.extras, memory: outcome.figure } };
  const lines = reportOf([{ ...row, ours, tableExtras: ["memory"] }]).split("\n");
  expect(lines.filter((line) => /memory|longest wait/.test(line))).toEqual([
    expect.stringMatching(/^\| joins: memory /),
    "  - longest wait, ms: 7",
  ]);
});
