import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { HAS_ERLANG } from "../../../bench/baselines/erlang.ts";
import { benchmarkNamed } from "../../../bench/benchmarks.ts";
import { P99 } from "../../../bench/measuring/latency.ts";
import { BEST_RIVAL, REFERENCE_LABELS, TABLES } from "../../../bench/results/labels.ts";
import { benchmarksOf, PAGE, writePages } from "../../../bench/results/pages.ts";
import type { BenchReport } from "../../../bench/results/report.ts";
import { summarize } from "../../../bench/results/statistics.ts";

/** Has all benchmarks of the tables that show this one, with the same figures. Each p99 is 100 above its median. */
function reportOf(name: string, ours: number, references: Record<string, number>): BenchReport {
  const outcome = ([name, median]: [string, number]) => ({
    name,
    figure: summarize([median]),
    extras: { [P99]: summarize([median + 100]) },
    ratios: [7],
  });
  const names = Object.values(TABLES)
    .map(benchmarksOf)
    .filter((table) => table.includes(name))
    .flat();
  const rows = names.map((each) => ({
    ...benchmarkNamed(each),
    rounds: 3,
    ours: outcome(["rollcall", ours]),
    references: Object.entries(references).map(outcome),
  }));
  const machine = {
    rollcall: "1.2.3",
    cores: 64,
    processor: "Z80",
    node: "v99",
    erlang: "77",
    loadAverage: [0],
  };
  return JSON.parse(JSON.stringify({ startedAt: "2001-02-03T04:05:06Z", machine, rows, failures: [] }));
}

function copyPage(): string {
  const folder = mkdtempSync(join(tmpdir(), "rollcall-pages-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, "benchmarks.md");
  copyFileSync(PAGE, path);
  return path;
}

function pageOf(report: BenchReport): string {
  const path = copyPage();
  writePages(report, path);
  return readFileSync(path, "utf8");
}

test("every label refers to an existing benchmark and reference", () => {
  const sources = Object.values(TABLES).flatMap(({ lines }) => lines.flatMap(([, ...each]) => each));
  for (const { benchmark, reference } of sources) {
    const { references, rivals } = benchmarkNamed(benchmark);
    const names = references.map(({ name }) => name);
    if (reference === BEST_RIVAL) expect(rivals, benchmark).toBeGreaterThan(1);
    else if (reference !== undefined && (HAS_ERLANG || !reference.startsWith("Erlang")))
      expect(names, benchmark).toContain(reference);
  }
  expect(sources.map(({ reference }) => reference)).toEqual(
    expect.arrayContaining(Object.keys(REFERENCE_LABELS)),
  );
});

test("a table gets the date, version, machine and ratios of its run", () => {
  const page = pageOf(reportOf("call", 100, { "plain request": 400 }));
  expect(page).toContain("|\n\nRollcall 1.2.3, 2001-02-03, 64 cores (Z80), Node.js v99.\n");
  expect(page).toContain("request | 400 | 0.25 ");
  expect(page).toContain("request | 500 | 0.40 |");
});

test.each([
  ["a lower rate is bold", "strict-64", { redlock: 600 }, "300 | `redlock` | 600 | **0.50**"],
  ["a higher rate is plain", "strict-64", { redlock: 150 }, "300 | `redlock` | 150 | 2.0"],
  ["a longer time is bold", "strict", { redlock: 150 }, "300 | `redlock` | 150 | **2.0**"],
  ["a tie is plain", "strict", { redlock: 299 }, "300 | `redlock` | 300 | 1.0"],
  ["the best rival is named", "socket-io-bursts", { best: 200, next: 100 }, "300 | best | 200 | 1.5"],
  ["a further figure has its own best rival", "socket-io-all", { a: 200, b: 100 }, "400 | b | 200 | **2.0**"],
  ["a missing reference has no figure", "register", {}, "register a name, median µs | 300 | – | –"],
])("on the users' page, %s", (_, name, references, cells) => {
  expect(pageOf(reportOf(name, 300, references))).toContain(`| ${cells} |`);
});

test("a partial run replaces only the tables that it has in full", () => {
  const path = copyPage();
  // The table beside the plain client also shows `crowd`, which this run has.
  writePages(reportOf("register", 1, {}), path);
  const erlangTable = /: erlang\. -->[^<]*/;
  const [before, after] = [readFileSync(PAGE, "utf8"), readFileSync(path, "utf8")];
  expect(erlangTable.exec(after)?.[0]).toContain(
    "Rollcall 1.2.3, 2001-02-03, 64 cores (Z80), Node.js v99, Erlang/OTP 77.",
  );
  expect(after.replace(erlangTable, "")).toBe(before.replace(erlangTable, ""));
});

test("the users' page has a place for each table", () => {
  const markers = readFileSync(PAGE, "utf8").match(/(?<=--docs`: )\w+/g);
  expect(markers).toStrictEqual(Object.keys(TABLES));
});

test("a page without a table's marker is refused, and stays unchanged", () => {
  const path = copyPage();
  writeFileSync(path, "no markers");
  expect(() => writePages(reportOf("call", 1, {}), path)).toThrow("needs these two lines");
  expect(readFileSync(path, "utf8")).toBe("no markers");
});
