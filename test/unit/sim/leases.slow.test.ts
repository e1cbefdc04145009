import { beforeAll, describe, expect, test } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import { generateBurstPlan } from "../../../tools/sim/leases/bursts.ts";
import { generateLeaseTestPlan } from "../../../tools/sim/leases/generate.ts";
import { generateHostChangePlan } from "../../../tools/sim/leases/host-changes.ts";
import { generateMajorityLossPlan } from "../../../tools/sim/leases/majority-losses.ts";
import { type LeaseFault, type LeaseTestPlan, parseLeaseTestPlan } from "../../../tools/sim/leases/plan.ts";
import { runLeaseTestPlan } from "../../../tools/sim/leases/run.ts";
import {
  dataLossDuringGrantScenario,
  delayedLeaseReleaseScenario,
  type LeaseScenarioGenerator,
  slowRenewalReplyScenario,
} from "../../../tools/sim/leases/scenarios.ts";
import { generateClusterTestPlan } from "../../../tools/sim/plans/generate.ts";
import { parseTestPlan } from "../../../tools/sim/plans/plan.ts";
import { RandomPicker } from "../../../tools/sim/plans/random-picker.ts";
import { diagramToSvg } from "../../../tools/sim/reports/diagram-svg.ts";
import {
  buildFailureReport,
  type FailureReport,
  formatFailureReport,
  formatTestPlan,
} from "../../../tools/sim/reports/report.ts";
import type { Simulator } from "../../../tools/sim/runner/simulator.ts";
import { SIMULATORS } from "../../../tools/sim/runner/simulators.ts";
import { repeated } from "../marathon.ts";

const SEEDS = repeated(30);

/** A plan without faults: one node holds a name for a long time, and another node tries to acquire it. */
const FAULT_FREE_PLAN: LeaseTestPlan = {
  ...generateLeaseTestPlan("calm"),
  servers: 3,
  nodes: 3,
  areClocksSound: true,
  delayMs: [1, 1],
  restAtMs: 4_000,
  operations: [
    { kind: "acquire", atMs: 0, node: 0, name: "x", timeoutMs: 1_000, wait: false, holdMs: 100_000 },
    { kind: "acquire", atMs: 2_500, node: 1, name: "x", timeoutMs: 1_000, wait: false, holdMs: 1 },
  ],
  faults: [],
};

/**
 * A plan that always fails: the holder's clock is so slow that it still trusts its lease after another node has
 * acquired the name.
 */
const SLOW_CLOCK_PLAN: LeaseTestPlan = {
  ...FAULT_FREE_PLAN,
  nodes: 4,
  operations: [
    { kind: "lookup", atMs: 100, node: 2, name: "y", timeoutMs: 500 },
    { kind: "acquire", atMs: 600, node: 3, name: "x", timeoutMs: 500, wait: false, holdMs: 100_000 },
    { kind: "lookup", atMs: 700, node: 1, name: "x", timeoutMs: 500 },
    { kind: "acquire", atMs: 900, node: 1, name: "x", timeoutMs: 3_000, wait: true, holdMs: 400 },
  ],
  faults: [
    { kind: "drift", atMs: 0, forMs: 100_000, node: 3, rate: 0.3 },
    { kind: "pause", atMs: 200, forMs: 100, node: 2 },
    ...[0, 1, 2].map((server): LeaseFault => ({ kind: "cut", atMs: 800, forMs: 3_000, node: 3, server })),
    { kind: "serverStep", atMs: 3_500, forMs: 0, server: 1, byMs: 20 },
  ],
};

describe("lease simulation", () => {
  test("lease simulation violates no invariant while exercising the main code paths", () => {
    const coveragePoints = new Set<string>();
    for (let seed = 0; seed < SEEDS; seed += 1) {
      const result = runLeaseTestPlan(generateLeaseTestPlan(`unit ${seed}`));
      expect(result).toMatchObject({ violation: undefined });
      for (const point of result.coveragePoints) coveragePoints.add(point);
    }
    for (const point of [
      "a server is given a token floor",
      "ask",
      "attach",
      "lost",
      "passOn",
      "refused: noQuorum",
    ]) {
      expect([...coveragePoints]).toContain(point);
    }
  });

  test("lease simulation violates no invariant when most servers lose their data", () => {
    const results = Array.from({ length: repeated(10) }, (_, seed) =>
      runLeaseTestPlan(generateMajorityLossPlan(`unit ${seed}`)),
    );
    expect(results.filter(({ violation }) => violation !== undefined)).toEqual([]);
    expect(results.flatMap(({ coveragePoints }) => coveragePoints)).toContain(
      "a majority is guarded after a restart",
    );
  });

  test.each([
    ["lease", generateLeaseTestPlan],
    ["host change", generateHostChangePlan],
    ["burst", generateBurstPlan],
  ])(
    "%s simulation gives the same result when repeated, reloaded from a file or traced",
    (_name, generate) => {
      for (let seed = 0; seed < 5; seed += 1) {
        const plan = generate(`unit ${seed}`);
        const first = runLeaseTestPlan(plan);
        expect(first.traceHash).toMatch(/^[0-9a-f]{16}$/);
        const again = parseLeaseTestPlan(formatTestPlan(plan));
        expect(again).toEqual(plan);
        expect(runLeaseTestPlan(again)).toEqual(first);
        expect(runLeaseTestPlan(plan, () => undefined)).toEqual(first);
      }
    },
  );

  test("lease simulation reports a read of the real clock as a violation", () => {
    const { violation } = runLeaseTestPlan(FAULT_FREE_PLAN, () => void Date.now());
    expect(violation?.invariant).toBe("no machine throws");
    expect(violation?.seen).toContain("now is nondeterministic and must not be used in a simulated run");
  });

  test("a simulated lease server takes its time for one request after another", () => {
    const lookup = { kind: "lookup", atMs: 500, name: "x", timeoutMs: 1_000 } as const;
    const operations = [0, 1, 2].map((node) => ({ ...lookup, node }));
    const settings = DEFAULT_LEASE_SETTINGS;
    const repliesAtMs: number[] = [];
    runLeaseTestPlan(
      { ...FAULT_FREE_PLAN, servers: 1, serviceMs: [10, 10], settings, operations },
      ({ atMs, text }) => void (text.startsWith("x: ") && repliesAtMs.push(Math.round(atMs))),
    );
    const [firstMs = 0] = repliesAtMs;
    expect(repliesAtMs.slice(0, 3).map((atMs) => atMs - firstMs)).toEqual([0, 10, 20]);
  });

  test("a simulated node that restarts after a crash still makes its planned lease requests", () => {
    const operation = { ...FAULT_FREE_PLAN.operations[1], node: 0 } as LeaseTestPlan["operations"][number];
    const faults: LeaseFault[] = [{ kind: "crash", atMs: 500, forMs: 0, node: 0 }];
    const trace: string[] = [];
    runLeaseTestPlan({ ...FAULT_FREE_PLAN, operations: [operation], faults }, ({ text }) => trace.push(text));
    expect(trace).toContain("n0′ starts");
    expect(trace.some((text) => text.startsWith("granted x"))).toBe(true);
  });
});

describe("scripted lease scenarios", () => {
  test.each<[what: string, scenario: LeaseScenarioGenerator, coveragePoints: string[]]>([
    ["a lease release that arrives late", delayedLeaseReleaseScenario, ["granted", "answer: stale"]],
    [
      "a server's data loss during a lease grant",
      dataLossDuringGrantScenario,
      ["server data after a fault: lost", "a server is given a token floor"],
    ],
    ["a slow reply to a lease renewal", slowRenewalReplyScenario, ["granted", "lost"]],
  ])(
    "a scripted lease simulation reaches the code that handles its fault: %s",
    (_what, scenario, coveragePoints) => {
      const draw = new RandomPicker(new SeededRandom("stories"));
      for (let count = 0; count < repeated(8); count += 1) {
        const servers = draw.pickOneOf([3, 5]);
        const shape = {
          servers,
          nodes: draw.integerBetween(2, 4),
          restAtMs: draw.integerBetween(4_000, 12_000),
        };
        const plan: LeaseTestPlan = {
          ...FAULT_FREE_PLAN,
          ...shape,
          ...scenario(draw, shape, FAULT_FREE_PLAN.settings),
          seed: `${count}`,
        };
        expect(parseLeaseTestPlan(formatTestPlan(plan))).toEqual(plan);
        const result = runLeaseTestPlan(plan);
        expect(result.violation).toBeUndefined();
        expect(result.coveragePoints).toEqual(expect.arrayContaining(coveragePoints));
      }
    },
  );
});

describe("fault statistics", () => {
  const late = { atMs: 1_000, forMs: 400 };
  test.each<[string, LeaseFault, LeaseFault]>([
    [
      "a broken connection",
      { kind: "cut", ...late, node: 0, server: 0 },
      { kind: "cut", atMs: 1_000, forMs: 0, node: 0, server: 0 },
    ],
    [
      "a slow connection",
      { kind: "slow", ...late, node: 0, server: 0, byMs: 50 },
      { kind: "slow", ...late, node: 0, server: 0, byMs: 0 },
    ],
    ["a node pause", { kind: "pause", ...late, node: 0 }, { kind: "pause", atMs: 1_000, forMs: 0, node: 0 }],
    [
      "message loss between nodes",
      { kind: "deaf", atMs: 2_400, forMs: 1_000, node: 0, other: 1 },
      { kind: "deaf", atMs: 1_000, forMs: 10, node: 0, other: 1 },
    ],
    ["a node crash", { kind: "crash", ...late, node: 0 }, { kind: "crash", ...late, node: 2 }],
    [
      "a node's clock jump",
      { kind: "step", ...late, node: 0, byMs: 20 },
      { kind: "step", ...late, node: 0, byMs: 0 },
    ],
    [
      "a server's clock jump",
      { kind: "serverStep", ...late, server: 0, byMs: 20 },
      { kind: "serverStep", ...late, server: 0, byMs: 0 },
    ],
    [
      "a server pause",
      { kind: "serverPause", ...late, server: 0 },
      { kind: "serverPause", atMs: 1_000, forMs: 0, server: 0 },
    ],
    [
      "a delayed request",
      { kind: "late", atMs: 900, forMs: 1_000, node: 0, server: 0 },
      { kind: "late", atMs: 1_000, forMs: 2, node: 0, server: 0 },
    ],
  ])(
    "the lease simulator reports %s in its statistics only if it affected the run",
    (_label, effectiveFault, ineffectiveFault) => {
      // A dropped link between nodes matters only if they communicate. A node contacts the holder when only two servers
      // report the name as taken, so cut off the third.
      const faults: LeaseFault[] =
        effectiveFault.kind === "deaf"
          ? [{ kind: "cut", atMs: 1_500, forMs: 2_000, node: 1, server: 0 }]
          : [];
      const { triggeredFaultKinds, injectedFaults } = runLeaseTestPlan({
        ...FAULT_FREE_PLAN,
        faults: [...faults, effectiveFault],
      });
      expect(injectedFaults.get(effectiveFault.kind)).toBe(1);
      expect(triggeredFaultKinds.has(effectiveFault.kind)).toBe(true);
      const other = runLeaseTestPlan({ ...FAULT_FREE_PLAN, faults: [ineffectiveFault] });
      expect(other.injectedFaults.get(effectiveFault.kind)).toBe(1);
      expect(other.triggeredFaultKinds.has(effectiveFault.kind)).toBe(false);
    },
  );
});

describe("parsing lease plans", () => {
  test.each<[what: string, plan: object, message: RegExp]>([
    [
      "a plan for the cluster simulation",
      generateClusterTestPlan("of the cluster"),
      /it was written for --workload cluster, and this is --workload leases/,
    ],
    ["an array", [], /expected object/],
    ["a newer format version", { ...FAULT_FREE_PLAN, format: 2 }, /expected 1[\s\S]*at format/],
    [
      "an unknown fault kind",
      { ...FAULT_FREE_PLAN, faults: [{ kind: "flood", atMs: 1 }] },
      /at faults\[0\]\.kind/,
    ],
    [
      "an out-of-range server index",
      { ...FAULT_FREE_PLAN, faults: [{ kind: "restart", atMs: 1, forMs: 0, server: 3, data: "lost" }] },
      /only 3 servers[\s\S]*at faults\[0\]\.server/,
    ],
    [
      "an out-of-range node index",
      { ...FAULT_FREE_PLAN, operations: [{ kind: "lookup", atMs: 1, node: 3, name: "x", timeoutMs: 1 }] },
      /only 3 nodes[\s\S]*at operations\[0\]\.node/,
    ],
    [
      "settings that leave no usable lease time",
      { ...FAULT_FREE_PLAN, settings: { ttlMs: 1_000, clockRateBound: 0.9, serverStepMs: 40 } },
      /leases\.clockRateBound[\s\S]*at settings/,
    ],
  ])("parsing an invalid lease simulation plan fails with a specific error: %s", (_what, plan, message) => {
    expect(() => parseLeaseTestPlan(JSON.stringify(plan))).toThrow(message);
  });

  test("the cluster simulator rejects a lease simulation plan and says which --workload it needs", () => {
    expect(() => parseTestPlan(JSON.stringify(FAULT_FREE_PLAN))).toThrow(
      "it was written for --workload leases, and this is --workload cluster",
    );
  });
});

describe("failure reports of the lease simulation", () => {
  let report: FailureReport<LeaseTestPlan> | undefined;
  let text = "";
  beforeAll(async () => {
    report = await buildFailureReport(SLOW_CLOCK_PLAN, SIMULATORS.leases);
    text = report === undefined ? "" : formatFailureReport(report);
  });

  test("a failing lease simulation is shrunk to the nodes, operations and faults that cause the failure", () => {
    expect(report?.invariant).toBe("a name has at most one holder");
    expect(report?.plan).toMatchObject({ servers: 3, nodes: 2, delayMs: [1, 1] });
    expect(report?.plan.operations.map(({ kind, name }) => `${kind} ${name}`)).toEqual([
      "acquire x",
      "acquire x",
    ]);
    const kinds = new Set(report?.plan.faults.map(({ kind }) => kind));
    expect([...kinds].sort()).toEqual(["cut", "drift"]);
  });

  test("a failing lease simulation is shrunk to fewer servers if it still fails with them", async () => {
    const canaryViolation = { invariant: "canary", seen: "it sings", atMs: 4_000 };
    const tier: Simulator<LeaseTestPlan> = {
      ...SIMULATORS.leases,
      runPlan: (plan) => ({
        ...runLeaseTestPlan(plan),
        violation: plan.faults.some(({ kind }) => kind === "pause") ? canaryViolation : undefined,
      }),
    };
    const shrunk = await buildFailureReport({ ...SLOW_CLOCK_PLAN, servers: 5 }, tier);
    expect(shrunk?.plan).toMatchObject({ servers: 3, nodes: 1, operations: [] });
    expect(shrunk?.plan.faults).toMatchObject([{ kind: "pause", node: 0 }]);
  });

  test("a failed lease simulation reports the invariant, the plan and the replay command", () => {
    expect(text).toContain("breaks a rule: a name has at most one holder");
    expect(text).toContain("npm run sim -- --workload leases --seed calm\n");
    expect(report && formatFailureReport(report, "found.json")).toContain(
      "npm run sim -- --workload leases --plan found.json",
    );
    expect(report && parseLeaseTestPlan(formatTestPlan(report.plan))).toEqual(report?.plan);
  });

  test("the diagram of a failed lease simulation has a column for each node and server", () => {
    expect(text).toMatch(/^ +ms {2}n0 +n1 +s0 +s1 +s2$/m);
    expect(text).toMatch(/fault: cut n\d – s\d, for \d+ ms$/m);
    expect(text).toMatch(/▶ .* n\d → s\d {2}acquire x \(claim \d+\)$/m);
    expect(text).toMatch(/◀.* s\d → n\d {2}x: granted \d+$/m);
    expect(text).toMatch(/● .* granted x with \d+/m);
    expect(text).toMatch(/a name has at most one holder: x: n\d with \d+ and n\d with \d+$/m);
    expect(text).not.toContain("renew");
    expect(text).not.toMatch(/^ +-\d.*(takes part|keeps out)/m);
  });

  test("the diagram of a failed lease simulation renders as SVG", () => {
    const svg = report === undefined ? "" : diagramToSvg(report.diagram);
    expect(svg).toMatch(/^<svg [\s\S]*>s2<\/text>[\s\S]*<\/svg>$/);
  });

  test("the diagram of a failed lease simulation marks paused nodes and unavailable servers", async () => {
    const tier: Simulator<LeaseTestPlan> = {
      ...SIMULATORS.leases,
      shrinkSteps: {
        wholePlanSimplifications: [],
        plansWithLowerNodeIndexes: () => [],
        shrinkFault: () => [],
        shrinkOperation: () => [],
      },
      runPlan: (plan, tracer) => {
        const result = runLeaseTestPlan(plan, tracer);
        const isAll = plan.faults.length === 4 && plan.operations.length === 2;
        const violation = isAll ? { invariant: "canary", seen: "x", atMs: 4_000 } : undefined;
        return { ...result, violation };
      },
    };
    const faults: LeaseFault[] = [
      { kind: "pause", atMs: 2_000, forMs: 1_000, node: 1 },
      { kind: "restart", atMs: 2_100, forMs: 0, server: 2, data: "lost" },
      { kind: "crash", atMs: 2_200, forMs: 0, node: 2 },
      { kind: "serverPause", atMs: 2_300, forMs: 100, server: 0 },
    ];
    const shown = await buildFailureReport({ ...FAULT_FREE_PLAN, faults }, tier);
    const lanes = shown?.diagram.nodeStatusHistory;
    const at = (atMs: number) =>
      [0, 1, 2, 100, 101, 102].map((columnIndex) => lanes?.nodeStatusAt(columnIndex, atMs));
    expect(at(1_000)).toEqual(["up", "up", "up", "up", "up", "up"]);
    expect(at(2_350)).toEqual(["up", "paused", "up", "paused", "up", "offline"]);
    expect(at(3_900)).toEqual(["up", "up", "up", "up", "up", "up"]);
  });
});
