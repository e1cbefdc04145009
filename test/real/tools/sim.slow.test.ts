import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { parseCliOptions } from "../../../tools/sim/cli/options.ts";
import type { LeaseTestPlan } from "../../../tools/sim/leases/plan.ts";
import type { BaseTestPlan } from "../../../tools/sim/plans/base-plan.ts";
import type { TestPlan } from "../../../tools/sim/plans/plan.ts";
import { buildFailureReport, formatFailureReport } from "../../../tools/sim/reports/report.ts";
import type { SimulationSummary } from "../../../tools/sim/reports/summary.ts";
import { runSeedBatch } from "../../../tools/sim/runner/run-seed-batch.ts";
import type { Simulator } from "../../../tools/sim/runner/simulator.ts";
import {
  callWithNamedSimulator,
  SIMULATORS,
  type SimulatorName,
} from "../../../tools/sim/runner/simulators.ts";
import { shippedProgram } from "../../programs/program.ts";
import { STDERR_AS_TERMINAL, TEST_WORKER_FLAGS } from "../../support/processes/node-flags.ts";
import { OsProcess } from "../../support/processes/os-process.ts";

/**
 * Runs the built `npm run sim` in its own process. Unlike most programs, it is much slower without the optimizing
 * compiler.
 */
const begin = (words: readonly string[], flags: readonly string[] = []) =>
  new OsProcess(["--opt", ...TEST_WORKER_FLAGS, ...flags, shippedProgram("tools/sim/cli/main.js"), ...words]);

async function run(...words: readonly string[]) {
  const simulator = begin(words);
  const code = await simulator.ended();
  const { stdout, stderr } = simulator;
  return { code, stdout, stderr };
}

/** A plan that always fails: no node can detect a crash within 10 ms. */
const TOO_LATE: TestPlan = {
  format: 1,
  seed: "too late",
  nodes: 3,
  processes: 1,
  delayMs: [1, 5],
  turnMs: [0, 0],
  probeEveryMs: 250,
  resolver: "oldest",
  resolverMs: [0, 0],
  restAtMs: 3_000,
  operations: [{ kind: "register", atMs: 1_000, node: 0, name: "x", owner: 0, process: 0 }],
  faults: [
    { kind: "step", atMs: 2_000, node: 1, byMs: 50 },
    { kind: "crash", atMs: 27_990, node: 2 },
  ],
};

/**
 * A plan that always fails: the holder's clock is so slow that it still trusts its lease when another node has the
 * name.
 */
const TOO_SLOW: LeaseTestPlan = {
  format: 1,
  workload: "leases",
  seed: "too slow",
  servers: 3,
  nodes: 2,
  areClocksSound: true,
  restAtMs: 4_000,
  settings: { ttlMs: 1_000, clockRateBound: 0.02, serverStepMs: 40 },
  delayMs: [1, 5],
  operations: [
    { kind: "acquire", atMs: 500, node: 0, name: "x", timeoutMs: 500, wait: false, holdMs: 100_000 },
    { kind: "acquire", atMs: 1_000, node: 1, name: "x", timeoutMs: 3_000, wait: true, holdMs: 1_000 },
  ],
  faults: [
    { kind: "drift", atMs: 0, forMs: 10_000, node: 0, rate: 0.3 },
    { kind: "step", atMs: 200, forMs: 0, node: 1, byMs: 20 },
    ...[0, 1, 2].map((server) => ({ kind: "cut", atMs: 900, forMs: 3_000, node: 0, server }) as const),
  ],
};

const NAMES = ["machine", "shell", "leases"] as const satisfies readonly SimulatorName[];

let folder = "";
const inFolder = (name: string, text: string): string => {
  const file = join(folder, name);
  writeFileSync(file, text);
  return file;
};
const pictures = (): string[] => readdirSync(folder).filter((name) => name.endsWith(".svg"));
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "rollcall-sim-"));
});
afterAll(() => rmSync(folder, { recursive: true }));

test.each<[words: string[], message: string]>([
  [["--tier", "moon"], '--tier is "moon"'],
  [
    ["--workload", "moon"],
    '--workload is "moon". It must be cluster, leases, losses, hosts, bursts, objects, channels, services, moves, sends, families, recovery, reconnects, liveness or streams.',
  ],
  [["--workload", "leases", "--tier", "shell"], "--tier cannot be used with --workload leases."],
  [["--seed", ""], "--seed must be the name of a seed, such as s8399."],
  [["--seeds", "0"], '--seeds is "0". It must be a whole number from 1 to 1000000000.'],
  [["--seeds", "many"], '--seeds is "many"'],
  [["--seeds", " "], '--seeds is " "'],
  [["--from", "-1"], "--from"],
  [["--from=-1"], '--from is "-1". It must be a whole number from 0'],
  [["--jobs", "1.5"], '--jobs is "1.5". It must be a whole number from 1 to 256.'],
  [["--svg", "x.svg"], "--svg draws a single run."],
  [["--seed", "a", "--plan", "b"], "Use either --seed or --plan, not both."],
  [["--seed", "a", "--seeds", "5"], "--seeds cannot be used with --seed"],
  [["--plan", "a", "--jobs", "2"], "--jobs cannot be used with --plan"],
  [["--seed"], "--seed"],
  [["--speed", "5"], "--speed"],
  [["s17"], "s17"],
])("the simulator rejects the invalid command-line arguments %j, and prints its usage", (words, message) => {
  expect(() => parseCliOptions(words)).toThrow(message);
  expect(() => parseCliOptions(words)).toThrow("npm run sim -- [options]");
});

test("the simulator exits with 2 and no stack trace on bad arguments or an invalid scenario file", async () => {
  const misused = { code: 2, stdout: "" };
  const wrong = await run("--speed", "5");
  expect(wrong).toMatchObject({ ...misused, stderr: expect.stringContaining("--speed") });
  const missing = await run("--plan", join(folder, "missing.json"));
  const why = expect.stringMatching(/Cannot read the file of --plan: ENOENT.*missing\.json/);
  expect(missing).toMatchObject({ ...misused, stderr: why });
  const other = await run("--plan", inFolder("other.json", JSON.stringify(TOO_SLOW)));
  expect(other).toMatchObject({
    ...misused,
    stderr: expect.stringMatching(
      /other\.json is not a valid plan: it was written for --workload leases, and this is --workload cluster$/m,
    ),
  });
  for (const { stderr } of [wrong, missing, other]) expect(stderr).not.toMatch(/^ +at .*\.js:/m);
});

test.each<[what: string, text: string, message: RegExp]>([
  ["is not JSON", "{ faults: ]", /JSON/],
  ["is not a plan", "[]", /expected object/],
  ["has a newer format", JSON.stringify({ ...TOO_LATE, format: 2 }), /expected 1[\s\S]*at format/],
  [
    "has an unknown fault",
    JSON.stringify({ ...TOO_LATE, faults: [{ kind: "flood", atMs: 1 }] }),
    /at faults\[0\]\.kind/,
  ],
  ["lacks its nodes", JSON.stringify({ ...TOO_LATE, nodes: undefined }), /expected number[\s\S]*at nodes/],
])("the simulator rejects a scenario file that %s, and says where the error is", (_what, text, message) => {
  expect(() => SIMULATORS.machine.parsePlan(text)).toThrow(message);
});

test("the simulator's --help lists every option", async () => {
  const { code, stdout } = await run("--help");
  expect(code).toBe(0);
  expect(stdout).toContain("Usage: rollcall sim [options]");
  for (const option of ["seeds", "from", "workload", "tier", "seed", "plan", "svg", "jobs", "json"])
    expect(stdout).toContain(`--${option} `);
});

/** The summary as another process would print it, without machine-dependent timings. */
const untimed = (summary: SimulationSummary): unknown =>
  JSON.parse(JSON.stringify({ ...summary, elapsedMs: 0, seedsPerSecond: 0 }));

test.each(NAMES)(
  "the '%s' simulation suite gives the same summary whether it runs in one process or several",
  async (name) => {
    const { cliArguments } = SIMULATORS[name];
    const { code, stdout } = await run(
      ...cliArguments,
      "--seeds",
      "3",
      "--from",
      "40",
      "--jobs",
      "2",
      "--json",
    );
    expect(code).toBe(0);
    const summary = JSON.parse(stdout) as SimulationSummary;
    expect(summary).toMatchObject({ seeds: 3, failures: {}, violations: [] });
    const clock = new VirtualClock();
    const here = await callWithNamedSimulator(name, (simulator) =>
      runSeedBatch({ from: 40, seeds: 3, simulator, clock }),
    );
    expect(untimed(summary)).toEqual(untimed(here));
  },
);

test.each(NAMES)(
  "the simulation suite '%s' gives the same run for one seed in two processes",
  async (name) => {
    const hashOf = (seed: string) =>
      callWithNamedSimulator(name, async (tier) => (await tier.runPlan(tier.generatePlan(seed))).traceHash);
    const { code, stdout } = await run(...SIMULATORS[name].cliArguments, "--seed", "s7", "--json");
    expect(code).toBe(0);
    expect(JSON.parse(stdout)).toEqual({
      tier: name,
      seed: "s7",
      events: expect.any(Number),
      hash: await hashOf("s7"),
      marks: expect.arrayContaining([expect.any(String)]),
    });
    expect(await hashOf("s8")).not.toBe(await hashOf("s7"));
  },
);

const LATE = { plan: TOO_LATE, invariant: "all nodes find each other", seen: /sees n0@/, kinds: ["crash"] };
const SLOW = {
  plan: TOO_SLOW,
  invariant: "a name has at most one holder",
  seen: /^x: n0 with/,
  kinds: ["cut", "drift"],
};

test.each([
  { name: "machine", fault: "crash", ...LATE },
  { name: "shell", fault: "crash", ...LATE },
  { name: "leases", fault: "clock runs at 0.3", ...SLOW },
] as const)(
  "the simulation suite $name shrinks a failing scenario to a smaller one with the same failure",
  async ({ fault, invariant, kinds, name, plan, seen }) => {
    const expectReport = async <P extends BaseTestPlan>(tier: Simulator<P>): Promise<void> => {
      const report = await buildFailureReport(tier.parsePlan(JSON.stringify(plan)), tier);
      if (report === undefined) throw new Error("it does not fail");
      expect(report).toMatchObject({ seed: plan.seed, invariant, seen: expect.stringMatching(seen) });
      expect(formatFailureReport(report)).toMatch(new RegExp(`●[ │]+fault: ${fault}$`, "m"));
      const shrunk = tier.parsePlan(JSON.stringify(report.plan));
      expect(new Set(shrunk.faults.map(({ kind }) => kind))).toEqual(new Set(kinds));
      expect((await tier.runPlan(shrunk)).violation).toMatchObject({ invariant });
    };
    await callWithNamedSimulator(name, expectReport);
  },
);

test("the simulator reports a failing scenario and exits with 1", async () => {
  const file = inFolder("late.json", JSON.stringify(TOO_LATE));
  const svg = join(folder, "late.svg");
  const { code, stdout } = await run("--plan", file, "--svg", svg);
  expect(code).toBe(1);
  expect(stdout).toContain(`Seed ${TOO_LATE.seed} breaks a rule: ${LATE.invariant}`);
  expect(stdout).toContain(`To rerun: npm run sim -- --tier machine --plan ${file}`);
  expect(readFileSync(svg, "utf8")).toMatch(/^<svg [\s\S]*fault: crash[\s\S]*<\/svg>$/);

  const slow = inFolder("slow.json", JSON.stringify(TOO_SLOW));
  const json = await run("--workload", "leases", "--plan", slow, "--json");
  expect(json.code).toBe(1);
  expect(pictures()).toEqual(["late.svg"]);
  const { plan, ...found } = JSON.parse(json.stdout) as { readonly plan: unknown };
  expect(found).toEqual({
    tier: "leases",
    seed: TOO_SLOW.seed,
    invariant: SLOW.invariant,
    seen: expect.stringMatching(SLOW.seen),
    atMs: expect.any(Number),
  });
  expect(SIMULATORS.leases.parsePlan(JSON.stringify(plan)).seed).toBe(TOO_SLOW.seed);
});

test("the simulator says that it writes no failure diagram when a scenario passes", async () => {
  const { code, stderr } = await run("--seed", "s1", "--svg", join(folder, "passes.svg"));
  expect(code).toBe(0);
  expect(stderr).toMatch(/passes\.svg was not written, because only failing runs are drawn\.$/m);
  expect(pictures()).not.toContain("passes.svg");
});

test("the simulator reports a failure even if its diagram cannot be written", async () => {
  const file = inFolder("undrawn.json", JSON.stringify(TOO_LATE));
  const { code, stdout, stderr } = await run("--plan", file, "--svg", join(folder, "nowhere", "x.svg"));
  expect(code).toBe(1);
  expect(stderr).toMatch(/Cannot write the file of --svg: ENOENT/);
  expect(stdout).toContain("breaks a rule");
});

// `test/real/cli/programs.slow.test.ts` covers the single-process case.
test("the simulator prints a partial summary when a two-process run is interrupted", async () => {
  const words = ["--workload", "leases", "--seeds", "1000000", "--jobs", "2", "--json"];
  await using simulator = begin(words, STDERR_AS_TERMINAL);
  await simulator.says(" of 1000000 seeds");
  simulator.signal("SIGINT");
  expect(await simulator.ended()).toBe(130);
  const summary = JSON.parse(simulator.stdout) as SimulationSummary;
  expect(summary.seeds).toBeGreaterThan(0);
  expect(summary.seeds).toBeLessThan(1_000_000);
  expect(summary).toMatchObject({ failures: {}, violations: [] });
});
