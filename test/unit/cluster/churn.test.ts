import { beforeAll, expect, test } from "vitest";
import { repeated } from "../marathon.ts";
import { type ChurnReport, churn } from "./churn-run.ts";

const SEEDS = Array.from({ length: repeated(3) }, (_, index) => `churn-${index}`);

/** Random commands without partition or crash. Unlike the simulator, this checks which errors a caller may get. */
let reports: readonly ChurnReport[] = [];

beforeAll(() => {
  reports = churn(SEEDS);
});

test("random commands on names succeed or are refused, while processes exit and nodes come and go", () => {
  expect(reports.length).toBeGreaterThanOrEqual(SEEDS.length);
  for (const { succeeded, refused } of reports) {
    expect(succeeded).toBeGreaterThan(50);
    expect(refused.get("NAME_TAKEN")).toBeGreaterThan(10);
  }
  expect(reports.reduce((sum, { visits }) => sum + visits, 0)).toBeGreaterThan(3 * reports.length);
});

test("every command on a name is answered, and refused only for a reason that its caller can act on", () => {
  expect(reports.flatMap(({ unanswered }) => unanswered)).toEqual([]);
  const codes = new Set(reports.flatMap(({ refused }) => [...refused.keys()]));
  expect([...codes].sort()).toEqual(["NAME_TAKEN", "NO_SUCH_NAME", "NO_SUCH_PROCESS"]);
});

test("without partition or crash no name ever clashes, and no process is ended", () => {
  expect(reports.filter(({ clashes, exits }) => clashes + exits > 0)).toEqual([]);
});

test("after random commands all nodes agree on what is true, and nothing is left half done", () => {
  expect(reports.flatMap(({ wrongAtRest }) => wrongAtRest ?? [])).toEqual([]);
});
