import { expect, test } from "vitest";
import { formatSummary, hasSeedBatchFailed } from "../../../tools/sim/cli/summary-text.ts";
import type { SimulationSummary } from "../../../tools/sim/reports/summary.ts";
import { SIMULATORS } from "../../../tools/sim/runner/simulators.ts";

const GOOD: SimulationSummary = {
  seeds: 1,
  events: 100,
  elapsedMs: 10,
  seedsPerSecond: 100,
  faults: { pause: { injected: 2, runs: 1, effective: 1 } },
  marks: { "a clash of 2": 1 },
  unreached: [],
  failures: {},
  violations: [],
};

const FAILED: SimulationSummary = {
  ...GOOD,
  failures: { "no ghosts": 1 },
  violations: [{ seed: "s17", invariant: "no ghosts", seen: "x is held by the dead", atMs: 5 }],
};

test.each(Object.values(SIMULATORS))(
  "the $name simulator enforces scenario coverage only on runs with enough seeds",
  (tier) => {
    const tame = { ...GOOD, unreached: ["a clash of 3"] };
    expect(hasSeedBatchFailed({ ...tame, seeds: tier.minSeedsForCoverageCheck - 1 }, tier)).toBe(false);
    expect(hasSeedBatchFailed({ ...tame, seeds: tier.minSeedsForCoverageCheck }, tier)).toBe(true);
    expect(hasSeedBatchFailed({ ...GOOD, seeds: tier.minSeedsForCoverageCheck }, tier)).toBe(false);
    const few = formatSummary({ ...tame, seeds: 5 }, tier);
    expect(few).toContain("coverage points not reached: a clash of 3");
    expect(few).toContain(`only required of ${tier.minSeedsForCoverageCheck} seeds or more`);
    expect(formatSummary({ ...tame, seeds: 50_000 }, tier)).not.toContain("only required of");
  },
);

test.each(Object.values(SIMULATORS))(
  "a failure in the $name simulation is reported with the command that reproduces it",
  (tier) => {
    expect(hasSeedBatchFailed(FAILED, tier)).toBe(true);
    const text = formatSummary(FAILED, tier);
    expect(text).toContain("1 seeds broke a rule");
    expect(text).toContain("no ghosts: x is held by the dead");
    expect(text).toContain(`npm run sim -- ${tier.cliArguments.join(" ")} --seed s17`);
  },
);

test("the simulator's command for reproducing a failure selects the right workload", () => {
  expect(formatSummary(FAILED, SIMULATORS.leases)).toContain("npm run sim -- --workload leases --seed s17");
});
