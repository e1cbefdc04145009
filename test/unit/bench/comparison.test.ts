import { expect, test } from "vitest";
import { measureCost } from "../../../bench/measuring/cost.ts";
import { compare, describeFailure, writeComparisons } from "../../../bench/results/comparison.ts";
import { summarize } from "../../../bench/results/statistics.ts";
import type { Outcome } from "../../../bench/runner/contest-run.ts";
import { WorkerProcess } from "../../../bench/runner/worker-process.ts";

function outcome(figure: number): Outcome {
  const cost = { cpuMicroseconds: summarize([1_000 / (figure || 1)]), allocatedBytes: summarize([500]) };
  return {
    name: "rollcall",
    does: "",
    spans: [],
    figures: [figure],
    figure: summarize([figure]),
    extras: {},
    cost,
  };
}

const passesOf = (before: number, figures: readonly number[]) =>
  figures.map((figure) => ({ before: outcome(before), now: outcome(figure) }));

test.each([
  ["more", [90, 91, 89, 90], "worse"],
  ["less", [90, 91, 89, 90], "better"],
  ["more", [104, 105, 103, 104], "better"],
  ["less", [104, 105, 103, 104], "worse"],
  ["more", [70, 110, 85, 95], "within the noise"],
  ["more", [0, 1, 0, 2], "worse"],
  ["less", [0, 1, 0, 2], "better"],
  ["more", [0, 110, 100, 120], "within the noise"],
  ["more", [50], "within the noise"],
] as const)("where %s is better, %j against 100 is %s", (better, figures, verdict) => {
  expect(compare({ name: "row", unit: "calls", better }, passesOf(100, figures)).verdict).toBe(verdict);
});

test("figures that are 0 on both commits are equal", () => {
  const comparison = compare({ name: "row", unit: "failed reads", better: "less" }, passesOf(0, [0, 0]));
  expect(comparison).toMatchObject({ verdict: "within the noise", figure: { ratio: 1 } });
});

test("the table has the figures, the interval and the cost per item", () => {
  const rows = [
    compare({ name: "calls", unit: "a second", better: "more" }, passesOf(100, [50, 50])),
    { name: "services", verdict: "skipped", reason: "no export" } as const,
    { name: "joins", verdict: "failed", reason: "timeout" } as const,
  ];
  expect(writeComparisons("abc", rows).split("\n").slice(2)).toEqual([
    "| calls, a second | 100 → 50 | 0.50 | 0.50 – 0.50 | **worse** | 10 → 20 | 500 → 500 |",
    "| services | | | | skipped, fails on abc: no export | | |",
    "| joins | | | | **failed**: timeout | | |",
  ]);
});

test("an extra metric gets its own line and verdict", () => {
  const withHeap = (mb: number): Outcome => ({ ...outcome(100), extras: { "heap, MB": summarize([mb]) } });
  const pass = { before: withHeap(200), now: withHeap(100) };
  const row = compare({ name: "calls", unit: "a second", better: "more" }, [pass, pass]);
  expect(writeComparisons("abc", [row])).toContain(
    "| calls: heap, MB | 200 → 100 | 0.50 | 0.50 – 0.50 | better |",
  );
});

test("a row is skipped only when a worker of the other commit fails", async () => {
  await using worker = new WorkerProcess("a.js", ["--eval", 'process.on("message", () => process.exit(3))']);
  const error = await worker.ask({ kind: "tally" }).catch((thrown: unknown) => thrown);
  const reason = "worker 0 ended, code 3";
  expect(describeFailure("row", error, "a.js")).toEqual({ name: "row", verdict: "skipped", reason });
  expect(describeFailure("row", error, "b.js")).toEqual({ name: "row", verdict: "failed", reason });
  expect(describeFailure("row", new Error("no server"), "a.js").verdict).toBe("failed");
});

test("allocated bytes include garbage that has been collected", () => {
  const end = measureCost(true);
  const kept: unknown[] = [];
  for (let index = 0; index < 10_000; index += 1) kept[0] = new Array(2_000).fill(index);
  const { allocatedBytes } = end();
  expect(allocatedBytes / (10_000 * 2_000 * 8)).toBeCloseTo(1, 1);
});
