import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { RunningNode } from "../../../src/api/running-node.ts";
import { type AdmittedFrame, FrameGate } from "../../../src/wire/frame-gate.ts";
import type { NumberedMessage } from "../../../tools/sim/full-node/messaging/numbered-message.ts";
import { generateFullNodeTestPlan } from "../../../tools/sim/full-node/plans/generate.ts";
import { runFullNodeSimulation } from "../../../tools/sim/full-node/run.ts";
import { generateClusterTestPlan } from "../../../tools/sim/plans/generate.ts";
import { parseTestPlan, type TestPlan } from "../../../tools/sim/plans/plan.ts";
import { planLosesNoMessages } from "../../../tools/sim/plans/plan-predicates.ts";
import { diagramToSvg } from "../../../tools/sim/reports/diagram-svg.ts";
import {
  buildFailureReport,
  formatFailureReport,
  formatTestPlan,
} from "../../../tools/sim/reports/report.ts";
import { SIMULATORS } from "../../../tools/sim/runner/simulators.ts";
import type { TraceLine } from "../../../tools/sim/state-machine/trace-lines.ts";
import { repeated } from "../marathon.ts";

const regressions = fileURLToPath(new URL("../../sim/regressions/", import.meta.url));
/** A few seeds are enough, because `test/sim/seeds.slow.test.ts` tries others. */
const SEEDS = repeated(6);

afterEach(() => {
  vi.restoreAllMocks();
});

/** One node sends messages to another, and some frames are duplicated. */
const MESSAGING_PLAN: TestPlan = {
  format: 1,
  seed: "talk",
  nodes: 2,
  processes: 1,
  delayMs: [1, 5],
  turnMs: [0, 0],
  probeEveryMs: 250,
  resolver: "oldest",
  resolverMs: [0, 1],
  restAtMs: 10_000,
  operations: Array.from({ length: 20 }, (_, index) => ({
    kind: "say" as const,
    atMs: 3_000 + index * 100,
    node: 0,
    process: 0,
    how: "send" as const,
    to: { owner: 1, process: 0 },
    times: 5,
  })),
  faults: [{ kind: "repeat", atMs: 3_500, forMs: 1_000, from: 0, to: 1 }],
};

/** Runs the plan and returns the name of the violated invariant, if any. */
async function violatedInvariant(plan: TestPlan): Promise<string | undefined> {
  return (await runFullNodeSimulation(plan)).invariantViolation?.invariant;
}

describe("full-node simulation", () => {
  test("simulating complete nodes violates no invariant in randomly generated scenarios", async () => {
    const reached = new Map<string, number>();
    for (let seed = 1; seed <= SEEDS; seed += 1) {
      const { invariantViolation, coveragePoints } = await runFullNodeSimulation(
        generateFullNodeTestPlan(`shell ${seed}`),
      );
      if (invariantViolation !== undefined) throw new Error(`shell ${seed}: ${invariantViolation.message}`);
      for (const point of coveragePoints) reached.set(point, (reached.get(point) ?? 0) + 1);
    }
    // The situations that this simulation exists to test must occur regularly.
    for (const point of ["a clash of 2", "done: takeover", "done: transfer", "a call is answered"])
      expect(reached.get(point), point).toBeGreaterThanOrEqual(SEEDS / 6);
  });

  test("a random seed generates the same core operations and faults for full-node and protocol-only simulations", () => {
    for (let seed = 1; seed <= repeated(12); seed += 1) {
      const [plan, more] = [
        generateClusterTestPlan(`calm ${seed}`),
        generateFullNodeTestPlan(`calm ${seed}`),
      ];
      expect(more.operations).toEqual(expect.arrayContaining(plan.operations));
      // Draining and bandwidth limits exist only in full-node plans, so ignore them here.
      const faults = more.faults
        .filter(({ kind }) => kind !== "narrow")
        .map((fault) => (fault.kind === "depart" ? { ...fault, drains: undefined } : fault));
      expect(faults).toEqual(expect.arrayContaining(plan.faults));
      // Some otherwise lossless plans add a bus outage on purpose, to test message delivery during it.
      const others = faults.filter(({ kind }) => kind !== "disconnect" && kind !== "busRestart");
      if (planLosesNoMessages(plan)) expect(planLosesNoMessages({ ...more, faults: others })).toBe(true);
    }
  });

  test("generated simulation plans for complete nodes are unchanged after formatting and parsing", () => {
    for (let seed = 1; seed <= repeated(50); seed += 1) {
      const plan = generateFullNodeTestPlan(`short ${seed}`);
      expect(parseTestPlan(formatTestPlan(plan))).toEqual(plan);
    }
  });

  test("the simulator can take over, update and unregister names, and join many groups at once", async () => {
    const operations: TestPlan["operations"] = [
      { kind: "register", atMs: 3_000, node: 0, name: "x", owner: 0, process: 0 },
      { kind: "takeover", atMs: 3_100, node: 1, name: "x", owner: 1, process: 0 },
      { kind: "unregister", atMs: 3_200, node: 0, name: "x", of: { owner: 0, process: 0 } },
      { kind: "update", atMs: 3_300, node: 0, name: "x", meta: 7 },
      { kind: "unregister", atMs: 3_400, node: 0, name: "x", of: { owner: 1, process: 0 } },
      { kind: "crowd", atMs: 3_500, node: 0, process: 0, groups: 3 },
    ];
    const seen: string[] = [];
    const { invariantViolation } = await runFullNodeSimulation(
      { ...MESSAGING_PLAN, operations, faults: [] },
      { tracer: ({ text }) => seen.push(text) },
    );
    expect(invariantViolation).toBe(undefined);
    // An unregister for a process that has already lost the name must not release it.
    expect(seen.filter((text) => /^update x: done|^sees unregistered x .*released/.test(text))).toMatchObject(
      [
        expect.stringContaining("update x"),
        expect.stringContaining("unregistered x n1@"),
        expect.stringContaining("unregistered x n1@"),
      ],
    );
    expect(seen).toContain("join crowd 2: 1");
  });

  test.each(readdirSync(regressions).filter((file) => file.endsWith(".json")))(
    "the bug recorded in %s stays fixed",
    async (file) => {
      const { invariantViolation } = await runFullNodeSimulation(
        parseTestPlan(readFileSync(join(regressions, file), "utf8")),
      );
      expect(invariantViolation).toBe(undefined);
    },
  );

  test("simulating complete nodes gives the same result for a seed with and without tracing", async () => {
    const hashes = new Set<string>();
    for (const seed of ["a", "b", "c"]) {
      const plan = generateClusterTestPlan(seed);
      const { traceHash, simulatedEventCount } = await runFullNodeSimulation(plan);
      expect(await runFullNodeSimulation(plan, { tracer: () => {} })).toMatchObject({
        traceHash,
        simulatedEventCount,
      });
      hashes.add(traceHash);
    }
    expect(hashes.size).toBe(3);
  });

  test("simulated nodes drop duplicated frames", async () => {
    const {
      invariantViolation,
      effectCountByFaultKind: effects,
      coveragePoints,
    } = await runFullNodeSimulation(MESSAGING_PLAN);
    expect(invariantViolation).toBe(undefined);
    expect(effects["repeated"]).toBeGreaterThan(5);
    expect(coveragePoints).toContain("a duplicate frame was dropped");
  });
});

describe("simulator detects bugs in full nodes", () => {
  test("simulator detects duplicate message frames that are not filtered out", async () => {
    const { admit } = FrameGate.prototype;
    const admitted = new WeakMap<FrameGate, WeakMap<Uint8Array, AdmittedFrame>>();
    vi.spyOn(FrameGate.prototype, "admit").mockImplementation(function (this: FrameGate, subject, data) {
      const seen = admitted.get(this) ?? new WeakMap<Uint8Array, AdmittedFrame>();
      admitted.set(this, seen);
      const frame = admit.call(this, subject, data) ?? seen.get(data);
      if (frame !== undefined) seen.set(data, frame);
      return frame;
    });
    expect(await violatedInvariant(MESSAGING_PLAN)).toBe("messages from one sender arrive in order, once");
  });

  test("simulator detects reordered messages", async () => {
    const { send } = RunningNode.prototype;
    let delayed: (() => void) | undefined;
    vi.spyOn(RunningNode.prototype, "send").mockImplementation(function (this: RunningNode, ...what) {
      const later = delayed;
      delayed = later === undefined ? () => send.apply(this, what) : undefined;
      if (later === undefined) return;
      send.apply(this, what);
      later();
    });
    expect(await violatedInvariant(MESSAGING_PLAN)).toBe("messages from one sender arrive in order, once");
  });

  test("simulator detects lost messages", async () => {
    const { send } = RunningNode.prototype;
    let count = 0;
    vi.spyOn(RunningNode.prototype, "send").mockImplementation(function (this: RunningNode, ...what) {
      count += 1;
      if (count % 9 !== 0) send.apply(this, what);
    });
    expect(await violatedInvariant(MESSAGING_PLAN)).toBe("no message is lost without faults");
  });

  test("simulator detects a node that uses a real timer", async () => {
    const { send } = RunningNode.prototype;
    vi.spyOn(RunningNode.prototype, "send").mockImplementation(function (this: RunningNode, ...what) {
      try {
        setTimeout(() => {}, 1);
      } catch {
        // The simulator must report the violation even if the error is swallowed.
      }
      send.apply(this, what);
    });
    expect(await violatedInvariant(MESSAGING_PLAN)).toBe("real time or randomness in a simulation");
  });

  test("simulator detects a monitor that never fires", async () => {
    const { monitor } = RunningNode.prototype;
    vi.spyOn(RunningNode.prototype, "monitor").mockImplementation(function (this: RunningNode, target) {
      return { ...monitor.call(this, target), down: new Promise(() => {}) };
    });
    const watched: TestPlan = {
      ...MESSAGING_PLAN,
      operations: [
        { kind: "monitor", atMs: 3_000, node: 0, owner: 1, process: 0, forMs: 0 },
        { kind: "exit", atMs: 4_000, node: 1, process: 0 },
      ],
    };
    expect(await violatedInvariant(watched)).toBe("every monitor fires");
  });
});

describe("failure reports of the full-node simulation", () => {
  /** Every second message sent to a name is dropped, so the minimal failing plan has one registration and two messages. */
  const largePlan: TestPlan = {
    ...generateClusterTestPlan("crowded 1"),
    nodes: 4,
    processes: 2,
    resolver: "oldest",
    restAtMs: 12_000,
    operations: [
      ...generateClusterTestPlan("crowded 1").operations.filter(
        ({ kind }) => kind === "join" || kind === "monitor",
      ),
      { kind: "register", atMs: 5_000, node: 1, name: "x", owner: 1, process: 0 },
      { kind: "say", atMs: 5_500, node: 2, process: 0, how: "send", to: { name: "x" }, times: 8 },
    ],
    faults: [
      { kind: "step", atMs: 1_000, node: 1, byMs: 50 },
      { kind: "pause", atMs: 4_500, forMs: 2_500, node: 3 },
    ],
  };

  beforeEach(() => {
    const { send } = RunningNode.prototype;
    vi.spyOn(RunningNode.prototype, "send").mockImplementation(function (this: RunningNode, ...what) {
      const [to, message] = what;
      const isLost = typeof to === "object" && "name" in to && (message as NumberedMessage).number % 2 === 0;
      if (!isLost) send.apply(this, what);
    });
  });

  test("a failed simulation of complete nodes reports the minimal plan, the replay command and a diagram", async () => {
    const report = await buildFailureReport(largePlan, SIMULATORS.shell);
    if (report === undefined) throw new Error("it does not fail");
    const { plan } = report;
    expect(plan.operations).toMatchObject([{ kind: "register" }, { kind: "say", times: 2 }]);
    expect(plan).toMatchObject({ processes: 1, faults: [] });
    const text = formatFailureReport(report);
    expect(text).toContain("breaks a rule: no message is lost without faults");
    expect(text).toContain("npm run sim -- --tier shell --seed 'crowded 1'");
    expect(parseTestPlan(formatTestPlan(plan))).toEqual(plan);
    expect(text).toMatch(/^ +ms {2}n0 +n1$/m);
    expect(text).toMatch(/ │ +● +register x n1\/1$/m);
    expect(text).toMatch(/ ○─+▶ +n0 → n1 {2}send: 1 of n0\/1$/m);
    expect(text).toMatch(/ {2}● +│ +n0\/1 sends 2 to n1\/1$/m);
    expect(diagramToSvg(report.diagram)).toMatch(/^<svg [^>]*>[\s\S]*register x n1\/1[\s\S]*<\/svg>$/);
  });
});

test("the trace of a simulation of complete nodes shows frames, faults, operations and events", async () => {
  const lines: TraceLine[] = [];
  const asked: TestPlan["operations"] = [
    { kind: "register", atMs: 3_000, node: 0, name: "x", owner: 0, process: 0 },
    { kind: "join", atMs: 3_000, node: 1, group: "g", process: 0, meta: 1 },
    { kind: "publish", atMs: 3_200, node: 0, process: 0, group: "g", times: 1 },
    { kind: "say", atMs: 3_300, node: 1, process: 0, how: "call", to: { name: "x" }, times: 1 },
  ];
  const faults: TestPlan["faults"] = [
    { kind: "deaf", atMs: 3_340, forMs: 200, from: 0, to: 1 },
    { kind: "depart", atMs: 5_000, node: 1 },
  ];
  await runFullNodeSimulation(
    { ...MESSAGING_PLAN, operations: [...asked, ...MESSAGING_PLAN.operations.slice(3, 6)], faults },
    { tracer: (line) => lines.push(line) },
  );
  const findLine = (kind: string, text: RegExp): TraceLine | undefined =>
    lines.find((line) => line.kind === kind && text.test(line.text));
  expect(findLine("input", /^starts$/)).toMatchObject({ diagramColumnIndex: 0, atMs: 0 });
  expect(findLine("input", /^register x n0@/)).toMatchObject({
    diagramColumnIndex: 0,
    mentionedNamesAndIds: ["x", expect.stringMatching(/^n0@.*\/1$/)],
  });
  expect(findLine("receive", /^operations x$/)).toMatchObject({ senderNodeIndex: 0, diagramColumnIndex: 1 });
  expect(findLine("receive", /^publish g: 1 of n0@/)).toMatchObject({
    senderNodeIndex: 0,
    diagramColumnIndex: 1,
  });
  expect(findLine("receive", /^call: 1 of n1@/)).toMatchObject({ senderNodeIndex: 1, diagramColumnIndex: 0 });
  expect(findLine("receive", /^reply$/)).toMatchObject({ senderNodeIndex: 0, diagramColumnIndex: 1 });
  expect(findLine("lost", /^send: \d of n0@/)).toMatchObject({ senderNodeIndex: 0, diagramColumnIndex: 1 });
  expect(findLine("fault", /^deaf n0 → n1/)).toMatchObject({ diagramColumnIndex: -1, atMs: 3_340 });
  expect(findLine("nodeEvent", /^sees down n1@/)).toMatchObject({ diagramColumnIndex: 0 });
  expect(findLine("seen", /^sees registered x/)).toBeDefined();
  expect(findLine("ended", /^has left$/)).toBeDefined();
});
