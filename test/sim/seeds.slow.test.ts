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
  /** How many seeds to run, or their numbers. */
  readonly seeds: number | readonly number[];
}

/** For each simulator tier: the folder of its regression plans, and the seeds to run. */
const TIER_CONFIGS: readonly TierConfig[] = [
  { name: "machine", subject: "the cluster protocol", folder: "./regressions/", seeds: 35 },
  { name: "leases", subject: "leases", folder: "./regressions/leases/", seeds: 20 },
  { name: "hosts", subject: "changes of the embedded host", folder: "./regressions/hosts/", seeds: 20 },
  // Lookups at once (3) and spread out (7), releases (10), registrations (28), and bursts among faults (1).
  {
    name: "bursts",
    subject: "bursts of lease requests",
    folder: "./regressions/bursts/",
    seeds: [1, 3, 7, 10, 28],
  },
  { name: "shell", subject: "complete nodes", folder: "./regressions/shell/", seeds: 4 },
  {
    name: "network",
    subject: "nodes on several bus servers",
    folder: "./regressions/network/",
    seeds: 3,
  },
  { name: "topics", subject: "topics and presences", folder: "./regressions/topics/", seeds: 2 },
  { name: "objects", subject: "durable objects", folder: "./regressions/objects/", seeds: 8 },
  { name: "channels", subject: "channels to browsers", folder: "./regressions/channels/", seeds: 5 },
  { name: "services", subject: "service calls", folder: "./regressions/services/", seeds: 6 },
  { name: "moves", subject: "names that move", folder: "./regressions/moves/", seeds: 6 },
  { name: "sends", subject: "one-way messages", folder: "./regressions/sends/", seeds: 8 },
  // Seed 0 has slow and failing jobs. Seed 11 has quick ones, and times a rollout, a broken node and a drain.
  { name: "families", subject: "families of singletons", folder: "./regressions/families/", seeds: [0, 11] },
  { name: "recovery", subject: "recovery from a backlog", folder: "./regressions/recovery/", seeds: 2 },
  { name: "reconnects", subject: "short disconnects", folder: "./regressions/reconnects/", seeds: 12 },
  {
    name: "liveness",
    subject: "busy nodes and silent loss",
    folder: "./regressions/liveness/",
    seeds: [0, 2, 73, 241],
  },
  { name: "streams", subject: "streams", folder: "./regressions/streams/", seeds: 4 },
];

/** The seeds are fixed, so that an unrelated edit cannot draw a failing plan. `npm run sim` tries others. */
async function runSeeds<P extends BaseTestPlan>(
  tier: Simulator<P>,
  seeds: TierConfig["seeds"],
): Promise<void> {
  for (const seed of typeof seeds === "number" ? Array(seeds).keys() : seeds) {
    const plan = tier.generatePlan(`fixed-${seed}`);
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

describe.each(TIER_CONFIGS)("simulation of $subject", ({ name, folder, seeds }) => {
  test("the simulation violates no invariant on fixed seeds", async () => {
    await callWithNamedSimulator(name, (tier) => runSeeds(tier, seeds));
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
