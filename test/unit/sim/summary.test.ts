import { expect, test } from "vitest";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { EXPECTED_COVERAGE_POINTS } from "../../../tools/sim/coverage-points.ts";
import { generateClusterTestPlan } from "../../../tools/sim/generate.ts";
import type { TestPlan } from "../../../tools/sim/plan.ts";
import { runSeed } from "../../../tools/sim/run.ts";
import { runSeedBatch } from "../../../tools/sim/run-seed-batch.ts";
import { SummaryBuilder } from "../../../tools/sim/summary.ts";
import { SIMULATION_TIERS } from "../../../tools/sim/tiers.ts";

const QUIET: Partial<TestPlan> = { nodes: 2, processes: 1, restAtMs: 3_000, operations: [] };

test("summary of many simulation runs equals the sum of the single runs", async () => {
  const summary = await runSeedBatch({
    from: 40,
    seeds: 6,
    tier: SIMULATION_TIERS.machine,
    clock: new VirtualClock(),
  });
  const each = Array.from({ length: 6 }, (_, index) => runSeed(`s${40 + index}`));
  expect(summary.seeds).toBe(6);
  expect(summary.events).toBe(each.reduce((sum, { events }) => sum + events, 0));
  for (const [point, count] of Object.entries(summary.marks))
    expect(each.filter(({ coveragePoints }) => coveragePoints.includes(point))).toHaveLength(count);
  const reached = EXPECTED_COVERAGE_POINTS.filter((point) =>
    each.some(({ coveragePoints }) => coveragePoints.includes(point)),
  );
  expect(summary.unreached).toEqual(EXPECTED_COVERAGE_POINTS.filter((point) => !reached.includes(point)));
});

test("splitting a batch of simulations does not change its merged summary", async () => {
  const clock = new VirtualClock();
  const whole = await runSeedBatch({ from: 0, seeds: 5, tier: SIMULATION_TIERS.machine, clock });
  const shares = new SummaryBuilder(EXPECTED_COVERAGE_POINTS);
  shares.addSummary(
    await runSeedBatch({ from: 0, seeds: 5, stride: 2, tier: SIMULATION_TIERS.machine, clock }),
  );
  shares.addSummary(
    await runSeedBatch({ from: 1, seeds: 4, stride: 2, tier: SIMULATION_TIERS.machine, clock }),
  );
  expect(shares.summary(0)).toEqual(whole);
});

test("a batch of simulations runs no seeds when its abort signal has already fired", async () => {
  const ended = new AbortController();
  ended.abort();
  const clock = new VirtualClock();
  const summary = await runSeedBatch({
    from: 0,
    seeds: 5,
    tier: SIMULATION_TIERS.machine,
    clock,
    abortSignal: ended.signal,
  });
  expect(summary.seeds).toBe(0);
});

test.each(Object.values(SIMULATION_TIERS))(
  "the $name simulation lists each required code path only once",
  ({ expectedCoveragePoints, name }) => {
    // The network tier runs the shell tier's plans, and lists only the coverage points that it adds.
    if (name === "network") expect(expectedCoveragePoints).toHaveLength(2);
    else expect(expectedCoveragePoints.length).toBeGreaterThan(5);
    expect(new Set(expectedCoveragePoints).size).toBe(expectedCoveragePoints.length);
  },
);

test("simulator counts an injected fault only if it affects the run", () => {
  const of = (faults: TestPlan["faults"]) =>
    runSeed({ ...generateClusterTestPlan("felt"), ...QUIET, faults }).faultsThatHadEffect;
  expect(of([{ kind: "crash", atMs: 1_000, node: 1 }]).has("crash")).toBe(false);
  expect(of([{ kind: "pause", atMs: 1_000, forMs: 2_000, node: 1 }]).has("pause")).toBe(true);
  expect(of([{ kind: "clog", atMs: 1_000, forMs: 2_000, from: 0, to: 1, byMs: 5 }]).has("clog")).toBe(true);
  expect(of([{ kind: "clog", atMs: 1_000, forMs: 2_000, from: 7, to: 8, byMs: 5 }]).has("clog")).toBe(false);
});
