import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { CANARY, MUTANTS } from "../../sim/mutants/all.ts";
import { bundleMutant, mutate } from "../../sim/mutants/bundle.ts";
import { type DetectionResult, detectMutant } from "../../sim/mutants/detect.ts";
import { MutantDoesNotApplyError } from "../../sim/mutants/mutant.ts";
import { errorsOf, summaryOf } from "../../sim/mutants/report.ts";
import type * as Simulate from "../../sim/mutants/simulate.ts";
import { SURVIVORS } from "../../sim/mutants/survivors.ts";

describe("mutation testing", () => {
  let folder = "";
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), "rollcall-mutants-"));
  });
  afterAll(() => rm(folder, { recursive: true }));

  test("every injected bug applies to today's source", async () => {
    for (const mutant of [...MUTANTS, ...SURVIVORS]) expect((await mutate(mutant)).size).toBeGreaterThan(0);
  });

  test("mutation testing fails if the text to replace is missing from the source", async () => {
    const edit = { file: "src/machine/node-machine.ts", find: "there is no such line", replace: "" };
    await expect(bundleMutant({ ...CANARY, edits: [edit] }, "child", folder)).rejects.toThrow(
      MutantDoesNotApplyError,
    );
  });

  test("mutation testing fails if the text to replace occurs more than once", async () => {
    const edit = { file: "src/machine/node-machine.ts", find: "this.#now", replace: "" };
    await expect(bundleMutant({ ...CANARY, edits: [edit] }, "child", folder)).rejects.toThrow(
      MutantDoesNotApplyError,
    );
  });

  test("mutation testing fails if the simulator does not load the mutated file", async () => {
    const file = "tools/demo/main.ts";
    // Search for the file's entire content, which always occurs exactly once.
    const find = await readFile(new URL(`../../../${file}`, import.meta.url), "utf8");
    await expect(
      bundleMutant({ ...CANARY, edits: [{ file, find, replace: "" }] }, "child", folder),
    ).rejects.toThrow(`${file} is no part of the simulator`);
  });

  test("simulator needs only one seed to detect an injected bug that always throws", async () => {
    const finding = await detectMutant(CANARY, folder, { seeds: 1, untilFound: true });
    expect(finding.found).toMatchObject({ seed: expect.any(Number), invariant: "no machine throws" });
    expect(errorsOf(finding)).toEqual([]);
  });

  test.each(MUTANTS.filter(({ plan }) => plan !== undefined).map((mutant) => [mutant.name, mutant] as const))(
    "a saved simulation catches the injected bug '%s'",
    async (_name, mutant) => {
      const plan = await readFile(new URL(`../../sim/regressions/${mutant.plan}`, import.meta.url), "utf8");
      const bundle = await bundleMutant(mutant, "simulate", folder);
      const { tryPlan } = (await import(pathToFileURL(bundle).href)) as typeof Simulate;
      expect(mutant.detectedBy).toContain(await tryPlan(plan, mutant.tier));
    },
  );

  test("mutation testing prints a replay command for seeds that fail on unmodified code", () => {
    const finding: DetectionResult = {
      mutant: CANARY,
      found: undefined,
      failures: new Map(),
      baselineFailures: [7],
      tried: 9,
    };
    expect(errorsOf(finding).at(-1)).toContain("npm run sim -- --tier machine --seed mutants:7");
    const leaseFinding: DetectionResult = { ...finding, mutant: { ...CANARY, tier: "leases" } };
    expect(errorsOf(leaseFinding).at(-1)).toContain("npm run sim -- --workload leases --seed mutants:7");
  });

  test("the summary counts the injected bugs that were caught and those known to go undetected", () => {
    const missed: DetectionResult = {
      mutant: CANARY,
      found: undefined,
      failures: new Map(),
      baselineFailures: [],
      tried: 1,
    };
    const findings = [missed, { ...missed, found: { seed: 0, invariant: "a rule", seen: "" } }];
    expect(summaryOf(findings, 0)).toBe("Found 1 of 2 planted bugs.");
    expect(summaryOf(findings, 8)).toContain("Known survivors, not tried: 8");
  });

  test("mutation testing fails unless the expected invariant catches the injected bug", async () => {
    const harmless = { ...CANARY, edits: [] };
    expect(errorsOf(await detectMutant(harmless, folder, { seeds: 1, untilFound: true }))).toHaveLength(1);
    const wrongInvariant = { ...CANARY, detectedBy: ["something else"] };
    expect(errorsOf(await detectMutant(wrongInvariant, folder, { seeds: 1, untilFound: true }))).toHaveLength(
      1,
    );
  });
});
