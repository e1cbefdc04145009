import { beforeAll, expect, test } from "vitest";
import { repeated } from "../marathon.ts";
import { type ChurnReport, churn } from "./churn-run.ts";

const SEEDS = Array.from({ length: repeated(3) }, (_, index) => `churn-${index}`);

/** Random commands without partition or crash. Unlike the simulator, this checks which errors a caller may get. */
let reports: readonly ChurnReport[] = [];

beforeAll(() => {
  reports = churn(SEEDS);
});

test("random name operations succeed or are refused while processes exit and nodes join and leave", () => {
  expect(reports.length).toBeGreaterThanOrEqual(SEEDS.length);
  for (const { succeeded, refused } of reports) {
    expect(succeeded).toBeGreaterThan(50);
    expect(refused.get("NAME_TAKEN")).toBeGreaterThan(10);
  }
  expect(reports.reduce((sum, { visits }) => sum + visits, 0)).toBeGreaterThan(3 * reports.length);
});

test("every name operation gets a result or an error that the caller can act on", () => {
  expect(reports.flatMap(({ unanswered }) => unanswered)).toEqual([]);
  const codes = new Set(reports.flatMap(({ refused }) => [...refused.keys()]));
  expect([...codes].sort()).toEqual(["NAME_TAKEN", "NO_SUCH_NAME", "NO_SUCH_PROCESS"]);
});

test("without a partition or crash, no name clash occurs and no process is ended", () => {
  expect(reports.filter(({ clashes, exits }) => clashes + exits > 0)).toEqual([]);
});

test("after random name operations, all nodes converge and no operation is left pending", () => {
  expect(reports.flatMap(({ convergenceProblem }) => convergenceProblem ?? [])).toEqual([]);
});
