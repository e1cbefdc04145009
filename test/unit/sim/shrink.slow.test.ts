import { beforeAll, describe, expect, test } from "vitest";
import type { InvariantChecker } from "../../../tools/sim/checking/invariant-checker.ts";
import { generateClusterTestPlan } from "../../../tools/sim/plans/generate.ts";
import { parseTestPlan, type TestPlan } from "../../../tools/sim/plans/plan.ts";
import { diagramToSvg } from "../../../tools/sim/reports/diagram-svg.ts";
import {
  buildFailureReport,
  type FailureReport,
  formatFailureReport,
  formatTestPlan,
} from "../../../tools/sim/reports/report.ts";
import { type SimulationOptions, simulateSeedOrPlan } from "../../../tools/sim/runner/run.ts";
import { shrinkFailingPlan } from "../../../tools/sim/runner/shrink.ts";
import type { Simulator } from "../../../tools/sim/runner/simulator.ts";
import { SIMULATORS } from "../../../tools/sim/runner/simulators.ts";
import type { SimulatedCluster } from "../../../tools/sim/state-machine/cluster.ts";
import type { TraceLine } from "../../../tools/sim/state-machine/trace-lines.ts";

const ALWAYS_FAILS = {
  invariants: [
    (world: SimulatedCluster): InvariantChecker => ({
      afterSideEffectsApplied: () => world.throwInvariantViolation("canary", "it sings"),
    }),
  ],
};

/** Fails when the name "x" is registered while a node is paused, which takes one fault and one operation. */
const FAILS_ON_REGISTER_DURING_PAUSE = {
  invariants: [
    (world: SimulatedCluster): InvariantChecker => ({
      afterStateTransition(node, _input, effects) {
        for (const effect of effects) {
          if (effect.kind !== "answer" || effect.answer.kind !== "registration") continue;
          if (effect.answer.registration.name === "x" && world.runningNodes.some((other) => other.isPaused))
            world.throwInvariantViolation("canary", `x registered on ${node.id}`);
        }
      },
    }),
  ],
};

function throwing(): never {
  throw new TypeError("of no kind");
}

function tierWith(options: SimulationOptions): Simulator<TestPlan> {
  return {
    ...SIMULATORS.machine,
    runPlan: (plan, tracer) => simulateSeedOrPlan(plan, { ...options, tracer }),
  };
}

/** A large plan in which only one operation and one fault matter. */
function largePlan(): TestPlan {
  const drawn = generateClusterTestPlan("crowded 1");
  return {
    ...drawn,
    nodes: 4,
    processes: 3,
    restAtMs: 15_000,
    operations: [
      ...drawn.operations.filter((operation) => !("name" in operation)),
      { kind: "register", atMs: 5_000, node: 1, name: "x", owner: 1, process: 0 },
    ],
    faults: [
      { kind: "step", atMs: 1_000, node: 1, byMs: 50 },
      { kind: "clog", atMs: 2_000, forMs: 500, from: 0, to: 1, byMs: 20 },
      { kind: "pause", atMs: 4_500, forMs: 2_500, node: 3 },
      { kind: "drift", atMs: 8_000, forMs: 500, node: 2, rate: 1.01 },
    ],
  };
}

describe("simulator reports violations", () => {
  test("simulator reports an always-failing invariant at the first step of every seed", () => {
    for (const seed of ["a", "b", "c"]) {
      const { violation, eventCount } = simulateSeedOrPlan(seed, ALWAYS_FAILS);
      expect(violation).toEqual({ invariant: "canary", seen: "it sings", atMs: 0 });
      expect(eventCount).toBe(1);
    }
  });

  test("simulator reports a thrown error as a violation with its stack trace", () => {
    const { violation } = simulateSeedOrPlan("throws", {
      invariants: [() => ({ afterSideEffectsApplied: throwing })],
    });
    expect(violation?.invariant).toBe("no machine throws");
    expect(violation?.seen).toMatch(/TypeError: of no kind\n\s+at .*shrink\.slow\.test/);
  });
});

describe("shrinking a failing plan", () => {
  test("shrinking a failed simulation removes all operations and faults if the failure needs none", async () => {
    const shrunk = await shrinkFailingPlan(generateClusterTestPlan("empty"), tierWith(ALWAYS_FAILS));
    expect(shrunk?.smallestFailingPlan).toMatchObject({ operations: [], faults: [], nodes: 1, processes: 1 });
  });

  test("shrinking a failed simulation keeps only the operation and fault that cause the failure", async () => {
    const shrunk = await shrinkFailingPlan(largePlan(), tierWith(FAILS_ON_REGISTER_DURING_PAUSE));
    expect(shrunk?.smallestPlanRunResult.violation?.invariant).toBe("canary");
    expect(shrunk?.smallestFailingPlan.operations).toEqual([
      { kind: "register", atMs: 5_000, node: 1, name: "x", owner: 1, process: 0 },
    ]);
    expect(shrunk?.smallestFailingPlan.faults.map(({ kind }) => kind)).toEqual(["pause"]);
    expect(shrunk?.smallestFailingPlan.processes).toBe(1);
  });

  test("shrinking a failed simulation removes unneeded nodes and renumbers the rest", async () => {
    const needsBoth = {
      invariants: [
        (world: SimulatedCluster): InvariantChecker => ({
          checkAtEndOfRun() {
            const kinds = new Set(world.plan.faults.map(({ kind }) => kind));
            if (kinds.has("cut") && kinds.has("clog")) world.throwInvariantViolation("canary", "it sings");
          },
        }),
      ],
    };
    const plan: TestPlan = {
      ...largePlan(),
      faults: [
        {
          kind: "cut",
          atMs: 100,
          forMs: 50,
          sides: [
            [0, 2, 5],
            [1, 3, 6],
          ],
          blackHole: false,
        },
        { kind: "clog", atMs: 2_000, forMs: 500, from: 1, to: 3, byMs: 20 },
      ],
    };
    const shrunk = await shrinkFailingPlan(plan, tierWith(needsBoth));
    expect(shrunk?.smallestFailingPlan.nodes).toBe(2);
    expect(shrunk?.smallestFailingPlan.faults).toMatchObject([
      { kind: "cut", sides: [[1, 0]] },
      { kind: "clog", from: 1, to: 0 },
    ]);
  });

  test("shrinking a failed simulation produces the same plan every time", async () => {
    const first = await shrinkFailingPlan(largePlan(), tierWith(FAILS_ON_REGISTER_DURING_PAUSE));
    expect(first).toBeDefined();
    expect(
      (await shrinkFailingPlan(largePlan(), tierWith(FAILS_ON_REGISTER_DURING_PAUSE)))?.smallestFailingPlan,
    ).toEqual(first?.smallestFailingPlan);
  });

  test("shrinking a failed simulation stays within its limit on runs", async () => {
    expect(
      (await shrinkFailingPlan(largePlan(), { ...tierWith(FAILS_ON_REGISTER_DURING_PAUSE), maxRuns: 10 }))
        ?.simulationRunCount,
    ).toBeLessThanOrEqual(10);
  });

  test("shrinking a failed simulation keeps only plans that violate the original invariant", async () => {
    const other = {
      invariants: [
        (world: SimulatedCluster): InvariantChecker => ({
          checkAtEndOfRun: () =>
            world.throwInvariantViolation(
              world.plan.faults.length > 0 ? "with faults" : "without",
              "either way",
            ),
        }),
      ],
    };
    const shrunk = await shrinkFailingPlan(largePlan(), tierWith(other));
    expect(shrunk?.smallestPlanRunResult.violation?.invariant).toBe("with faults");
    expect(shrunk?.smallestFailingPlan.faults).toHaveLength(1);
  });

  test("shrinking a simulation that passes returns undefined", async () => {
    expect(await shrinkFailingPlan(largePlan(), tierWith({ invariants: [] }))).toBeUndefined();
  });
});

describe("simulator failure report", () => {
  let report: FailureReport<TestPlan> | undefined;
  let text = "";
  beforeAll(async () => {
    report = await buildFailureReport(largePlan(), tierWith(FAILS_ON_REGISTER_DURING_PAUSE));
    text = report === undefined ? "" : formatFailureReport(report);
  });

  test("simulator failure report shows the invariant, the plan and the replay command", () => {
    expect(text).toContain("breaks a rule: canary");
    expect(text).toContain("npm run sim -- --tier machine --seed 'crowded 1'");
    expect(report && formatFailureReport(report, "found.json")).toContain(
      "npm run sim -- --tier machine --plan found.json",
    );
    expect(report && parseTestPlan(formatTestPlan(report.plan))).toEqual(report?.plan);
  });

  test("simulator failure report has a short diagram of the relevant events", () => {
    expect(text).toMatch(/^ +ms {2}n0 +n1/m);
    expect(text).toContain("fault: pause");
    expect(text).toMatch(/register x n1\/1: registration/);
    expect(text).toMatch(/canary: x registered on n1$/m);
    expect(text).not.toContain("beat");
    expect(report?.diagram.rows.length).toBeLessThanOrEqual(120);
  });

  test("the trace of a simulation that throws lists each node's start only once", async () => {
    const thrower = { invariants: [() => ({ checkAtEndOfRun: throwing })] };
    const { runPlan } = tierWith(thrower);
    const lines: TraceLine[] = [];
    const { violation, eventCount } = await runPlan({ ...largePlan(), operations: [], faults: [] }, (line) =>
      lines.push(line),
    );
    expect(violation?.invariant).toBe("no machine throws");
    expect(lines.filter(({ text: words }) => words.startsWith("start"))).toHaveLength(4);
    expect(eventCount).toBeGreaterThan(0);
  });

  test("simulator failure diagram renders as SVG", () => {
    const svg = report === undefined ? "" : diagramToSvg(report.diagram);
    expect(svg).toMatch(/^<svg [^>]*>[\s\S]*<\/svg>$/);
    expect(svg).toContain("canary: x registered on n1");
  });
});
