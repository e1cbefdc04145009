import { existsSync, readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import type { BaseTestPlan } from "../../tools/sim/plans/base-plan.ts";
import { buildFailureReport, formatFailureReport } from "../../tools/sim/reports/report.ts";
import type { Simulator } from "../../tools/sim/runner/simulator.ts";
import { callWithNamedSimulator, type SimulatorName } from "../../tools/sim/runner/simulators.ts";

interface TierConfig {
  readonly name: SimulatorName;
  /** What is simulated, for test titles. */
  readonly subject: string;
  readonly folder: string;
  readonly freshSeeds: number;
}

/** For each simulator tier: the folder of its regression plans, and the number of fresh seeds to run. */
const TIER_CONFIGS: readonly TierConfig[] = [
  { name: "machine", subject: "the cluster protocol", folder: "./regressions/", freshSeeds: 35 },
  { name: "leases", subject: "leases", folder: "./regressions/leases/", freshSeeds: 20 },
  { name: "shell", subject: "complete nodes", folder: "./regressions/shell/", freshSeeds: 4 },
  {
    name: "network",
    subject: "nodes on several bus servers",
    folder: "./regressions/network/",
    freshSeeds: 3,
  },
  { name: "topics", subject: "topics and presences", folder: "./regressions/topics/", freshSeeds: 2 },
  { name: "objects", subject: "durable objects", folder: "./regressions/objects/", freshSeeds: 8 },
  { name: "channels", subject: "channels to browsers", folder: "./regressions/channels/", freshSeeds: 5 },
  { name: "services", subject: "service calls", folder: "./regressions/services/", freshSeeds: 6 },
];

/** Seeds derive from a hash of the source, so each change tries new seeds and every failure is reproducible. */
const SOURCE_HASH = readFileSync(new URL("../../dist/.built-of", import.meta.url), "utf8").slice(0, 8);

async function runFreshSeeds<P extends BaseTestPlan>(tier: Simulator<P>, seeds: number): Promise<void> {
  for (let seed = 0; seed < seeds; seed += 1) {
    const plan = tier.generatePlan(`fresh-${SOURCE_HASH}-${seed}`);
    if ((await tier.runPlan(plan)).violation === undefined) continue;
    const report = await buildFailureReport(plan, tier);
    expect.fail(report === undefined ? `${plan.seed} fails only once` : formatFailureReport(report));
  }
}

async function replayPlan<P extends BaseTestPlan>(
  { parsePlan, runPlan }: Simulator<P>,
  text: string,
): Promise<void> {
  expect((await runPlan(parsePlan(text))).violation).toBeUndefined();
}

describe.each(TIER_CONFIGS)("simulation of $subject", ({ name, folder, freshSeeds }) => {
  test("the simulation violates no invariant on new seeds derived from a hash of the source code", async () => {
    await callWithNamedSimulator(name, (tier) => runFreshSeeds(tier, freshSeeds));
  });

  const regressions = new URL(folder, import.meta.url);
  const files = existsSync(regressions) ? readdirSync(regressions) : [];
  test.each(files.filter((file) => file.endsWith(".json")))(
    "the simulator replays a saved scenario of a fixed bug without failing (%s)",
    async (file) => {
      const text = readFileSync(new URL(file, regressions), "utf8");
      await callWithNamedSimulator(name, (tier) => replayPlan(tier, text));
    },
  );
});
