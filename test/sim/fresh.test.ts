import { readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import type { AnyPlan } from "../../tools/sim/any-plan.ts";
import { buildFailureReport, formatReport } from "../../tools/sim/report.ts";
import type { Tier } from "../../tools/sim/tier.ts";
import { type TierName, withTier } from "../../tools/sim/tiers.ts";

interface Tried {
  readonly name: TierName;
  readonly folder: string;
  readonly fresh: number;
}

/** Where the plans are that failed once, and how many fresh seeds are run. */
const TRIED: readonly Tried[] = [
  { name: "machine", folder: "./regressions/", fresh: 70 },
  { name: "leases", folder: "./regressions/leases/", fresh: 40 },
  { name: "shell", folder: "./regressions/shell/", fresh: 8 },
  { name: "network", folder: "./regressions/network/", fresh: 6 },
  { name: "objects", folder: "./regressions/objects/", fresh: 16 },
  { name: "channels", folder: "./regressions/channels/", fresh: 10 },
];

/** Other sources get other seeds, and the same sources the same: a failure is no matter of chance, and comes again. */
const SOURCES = readFileSync(new URL("../../dist/.built-of", import.meta.url), "utf8").slice(0, 8);

async function runFresh<P extends AnyPlan>(tier: Tier<P>, seeds: number): Promise<void> {
  for (let seed = 0; seed < seeds; seed += 1) {
    const plan = tier.generate(`fresh-${SOURCES}-${seed}`);
    if ((await tier.run(plan)).violation === undefined) continue;
    const report = await buildFailureReport(plan, tier);
    expect.fail(report === undefined ? `${plan.seed} fails only once` : formatReport(report));
  }
}

async function rerun<P extends AnyPlan>({ parse, run }: Tier<P>, text: string): Promise<void> {
  expect((await run(parse(text))).violation).toBeUndefined();
}

describe.each(TRIED)("of tier $name", ({ name, folder, fresh }) => {
  test("seeds that are new with these sources break no rule", async () => {
    await withTier(name, (tier) => runFresh(tier, fresh));
  });

  const regressions = new URL(folder, import.meta.url);
  test.each(readdirSync(regressions).filter((file) => file.endsWith(".json")))(
    "%s, which failed once, does not fail again",
    async (file) => {
      const text = readFileSync(new URL(file, regressions), "utf8");
      await withTier(name, (tier) => rerun(tier, text));
    },
  );
});
