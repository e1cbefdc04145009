import { expect, test } from "vitest";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { REQUIRED_COVERAGE_POINTS } from "../../../tools/sim/coverage/coverage-points.ts";
import { generateClusterTestPlan } from "../../../tools/sim/plans/generate.ts";
import type { TestPlan } from "../../../tools/sim/plans/plan.ts";
import { SummaryBuilder } from "../../../tools/sim/reports/summary.ts";
import { simulateSeedOrPlan } from "../../../tools/sim/runner/run.ts";
import { runSeedBatch } from "../../../tools/sim/runner/run-seed-batch.ts";
import { SIMULATORS } from "../../../tools/sim/runner/simulators.ts";

const QUIET: Partial<TestPlan> = { nodes: 2, processes: 1, restAtMs: 3_000, operations: [] };

test("summary of many simulation runs equals the sum of the single runs", async () => {
  const summary = await runSeedBatch({
    from: 40,
    seeds: 6,
    simulator: SIMULATORS.machine,
    clock: new VirtualClock(),
  });
  const each = Array.from({ length: 6 }, (_, index) => simulateSeedOrPlan(`s${40 + index}`));
  expect(summary.seeds).toBe(6);
  expect(summary.events).toBe(each.reduce((sum, { eventCount }) => sum + eventCount, 0));
  for (const [point, count] of Object.entries(summary.marks))
    expect(each.filter(({ coveragePoints }) => coveragePoints.includes(point))).toHaveLength(count);
  const reached = REQUIRED_COVERAGE_POINTS.filter((point) =>
    each.some(({ coveragePoints }) => coveragePoints.includes(point)),
  );
  expect(summary.unreached).toEqual(REQUIRED_COVERAGE_POINTS.filter((point) => !reached.includes(point)));
});

test("splitting a batch of simulations does not change its merged summary", async () => {
  const clock = new VirtualClock();
  const whole = await runSeedBatch({ from: 0, seeds: 5, simulator: SIMULATORS.machine, clock });
  const shares = new SummaryBuilder(REQUIRED_COVERAGE_POINTS);
  shares.mergeSummary(
    await runSeedBatch({ from: 0, seeds: 5, stride: 2, simulator: SIMULATORS.machine, clock }),
  );
  shares.mergeSummary(
    await runSeedBatch({ from: 1, seeds: 4, stride: 2, simulator: SIMULATORS.machine, clock }),
  );
  expect(shares.buildSummary(0)).toEqual(whole);
});

test("a batch of simulations runs no seeds when its abort signal has already fired", async () => {
  const ended = new AbortController();
  ended.abort();
  const clock = new VirtualClock();
  const summary = await runSeedBatch({
    from: 0,
    seeds: 5,
    simulator: SIMULATORS.machine,
    clock,
    abortSignal: ended.signal,
  });
  expect(summary.seeds).toBe(0);
});

test.each(Object.values(SIMULATORS))(
  "the $name simulator lists each of its coverage targets only once",
  ({ requiredCoveragePoints, name }) => {
    // The network tier runs the shell tier's plans, and lists only the coverage points that it adds.
    if (name === "network" || name === "recovery") expect(requiredCoveragePoints).toHaveLength(2);
    else if (name === "moves") expect(requiredCoveragePoints).toHaveLength(4);
    else expect(requiredCoveragePoints.length).toBeGreaterThan(5);
    expect(new Set(requiredCoveragePoints).size).toBe(requiredCoveragePoints.length);
  },
);

test("the simulator's fault statistics leave out injected faults that had no effect", () => {
  const of = (faults: TestPlan["faults"]) =>
    simulateSeedOrPlan({ ...generateClusterTestPlan("felt"), ...QUIET, faults }).triggeredFaultKinds;
  expect(of([{ kind: "crash", atMs: 1_000, node: 1 }]).has("crash")).toBe(false);
  expect(of([{ kind: "pause", atMs: 1_000, forMs: 2_000, node: 1 }]).has("pause")).toBe(true);
  expect(of([{ kind: "clog", atMs: 1_000, forMs: 2_000, from: 0, to: 1, byMs: 5 }]).has("clog")).toBe(true);
  expect(of([{ kind: "clog", atMs: 1_000, forMs: 2_000, from: 7, to: 8, byMs: 5 }]).has("clog")).toBe(false);
});
