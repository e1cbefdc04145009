import { describe, expect, test } from "vitest";
import { type BenchReport, replaceFigures, writeReport } from "../../../bench/results/report.ts";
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
  wanted: { ratio: 0.3, figure: 2_000, extras: { "longest wait, ms": 7 } },
  items: 100,
  rounds: 2,
  itemBytes: { toAll: 40, toOne: 0 },
  ours: outcome,
  references: [
    { ...outcome, name: "plain publish", ratios: [], ratio: { median: 0.4, min: 0.35, max: 0.43 } },
    { ...outcome, name: "plain request", ratios: [], ratio: { median: 2, min: 1, max: 3 } },
  ],
};

function bench(rows: readonly Row[], quick: boolean): BenchReport {
  const machine = {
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
      /joins a second .* 1,000 .* plain publish .* 0\.40 .*\n.* plain request .* 2\.00 .*\n.*longest wait, ms .* 7 /,
    );
  });

  test("the benchmark report marks each target as reached or missed", () => {
    expect(reportOf([row])).toMatch(/plain publish .* ≥ 2,000 missed; ≥ 0\.30 × reached/);
    expect(reportOf([row])).toMatch(/longest wait, ms .* ≤ 7 reached/);
    const less = reportOf([{ ...row, better: "less" }]);
    expect(less).toMatch(/≤ 2,000 reached; ≤ 0\.30 × missed/);
  });

  test("the benchmark report does not check performance targets after a quick run", () => {
    const report = reportOf([row], true);
    expect(report).not.toMatch(/reached|missed/);
    expect(report).toContain("it shows that the bench works, and judges nothing");
  });

  test("the benchmark report names the Erlang release, or says that Erlang was skipped", () => {
    const without = bench([row], false);
    expect(writeReport(without)).toContain("Erlang was left out");
    const report = writeReport({ ...without, machine: { ...without.machine, erlang: "25" } });
    expect(report).toContain("Erlang/OTP 25");
    expect(report).not.toContain("left out");
  });

  test("new benchmark figures replace only the marked section of a docs page", () => {
    const begin = "<!-- Written by `npm run bench -- --docs`. -->";
    const end = "<!-- End of what it writes. -->";
    const page = `above\n\n${begin}\n\nold\n\n${end}\n\nbelow\n`;
    const report = bench([row], false);
    const replaced = replaceFigures(page, report);
    expect(replaced).toMatch(
      /^above\n\n<!--.*-->\n\nMedians of 2 rounds[\s\S]*joins a second[\s\S]*<!--.*-->\n\nbelow\n$/,
    );
    expect(replaced).not.toContain("old");
    expect(replaceFigures(replaced, report)).toBe(replaced);
    expect(() => replaceFigures("above", report)).toThrow("needs these two lines");
  });
});

test("a failed benchmark is listed below the other rows", () => {
  const report = writeReport({ ...bench([row], false), failures: [{ name: "calls", reason: "timeout" }] });
  expect(report).toMatch(/\| \*\*joins\*\*.*\*\*calls failed:\*\* timeout/s);
});

test("the wanted ratio of an extra metric is judged beside its reference", () => {
  const wanted = { extraRatios: { "plain request": { "longest wait, ms": 0.5 } } };
  const lines = reportOf([{ ...row, wanted }]).split("\n");
  expect(lines.filter((line) => line.includes("×"))).toEqual([
    expect.stringMatching(/plain request .* 1\.00 .* ≤ 0\.50 × missed/),
  ]);
});
