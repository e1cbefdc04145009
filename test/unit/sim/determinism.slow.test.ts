import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { DeterminismGuard } from "../../../tools/sim/determinism/async-guard.ts";
import {
  NondeterminismError,
  withDeterminismGuard,
} from "../../../tools/sim/determinism/determinism-guard.ts";
import { generateHostChangePlan } from "../../../tools/sim/leases/host-changes.ts";
import { runLeaseTestPlan } from "../../../tools/sim/leases/run.ts";
import { generateClusterTestPlan } from "../../../tools/sim/plans/generate.ts";
import type { TestPlan } from "../../../tools/sim/plans/plan.ts";
import { simulateSeedOrPlan } from "../../../tools/sim/runner/run.ts";
import type { TraceLine } from "../../../tools/sim/state-machine/trace-lines.ts";
import { TEST_WORKER_FLAGS } from "../../support/processes/node-flags.ts";
import { repeated } from "../marathon.ts";

const SAMPLE = Array.from({ length: repeated(4) }, (_, index) => `sample ${index}`);

function fingerprintOf(seed: string): string {
  const { traceHash, eventCount } = simulateSeedOrPlan(seed);
  return `${traceHash} ${eventCount}`;
}

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

/** Returns the JSON value that the program prints. */
function runInAnotherProcess(program: string): unknown {
  const args = [...TEST_WORKER_FLAGS, "--import", "tsx", "--input-type=module", "-e", program];
  return JSON.parse(execFileSync(process.execPath, args, { cwd: ROOT, encoding: "utf8" }));
}

describe("simulator determinism", () => {
  test("simulator produces the same trace twice for one seed", () => {
    const first = SAMPLE.map(fingerprintOf);
    expect(SAMPLE.map(fingerprintOf)).toEqual(first);
    expect(new Set(first).size).toBe(SAMPLE.length);
  });

  test("simulator produces the same trace for a seed in another OS process", () => {
    const program = `
      import { simulateSeedOrPlan } from "${ROOT}tools/sim/runner/run.ts";
      const prints = ${JSON.stringify(SAMPLE)}.map((seed) => simulateSeedOrPlan(seed)).map(({ traceHash, eventCount }) => traceHash + " " + eventCount);
      process.stdout.write(JSON.stringify(prints));`;
    expect(runInAnotherProcess(program)).toEqual(SAMPLE.map(fingerprintOf));
  });

  test("changes of host produce the same trace for a seed in another OS process", () => {
    const program = `
      import { generateHostChangePlan } from "${ROOT}tools/sim/leases/host-changes.ts";
      import { runLeaseTestPlan } from "${ROOT}tools/sim/leases/run.ts";
      const hashes = ${JSON.stringify(SAMPLE)}.map((seed) => runLeaseTestPlan(generateHostChangePlan(seed)).traceHash);
      process.stdout.write(JSON.stringify(hashes));`;
    const hashes = SAMPLE.map((seed) => runLeaseTestPlan(generateHostChangePlan(seed)).traceHash);
    expect(runInAnotherProcess(program)).toEqual(hashes);
    expect(new Set(hashes).size).toBe(SAMPLE.length);
  });

  test("simulation plan produces the same trace after a JSON round trip", () => {
    const plan = generateClusterTestPlan("through JSON");
    const again = JSON.parse(JSON.stringify(plan)) as TestPlan;
    expect(simulateSeedOrPlan(again).traceHash).toBe(simulateSeedOrPlan(plan).traceHash);
  });

  test("simulation plan produces a different trace with a different seed", () => {
    const plan = generateClusterTestPlan("one");
    expect(simulateSeedOrPlan({ ...plan, seed: "two" }).traceHash).not.toBe(
      simulateSeedOrPlan(plan).traceHash,
    );
  });
});

describe("independent random streams in the simulator", () => {
  /** No operations or faults, so two runs differ only by what a test adds. */
  const quiet: TestPlan = {
    ...generateClusterTestPlan("streams"),
    nodes: 3,
    processes: 1,
    delayMs: [0.1, 10],
    turnMs: [0, 0],
    restAtMs: 4_000,
    operations: [],
    faults: [],
  };

  function linesOf(plan: TestPlan): readonly TraceLine[] {
    const lines: TraceLine[] = [];
    simulateSeedOrPlan(plan, { invariants: [], tracer: (line) => lines.push(line) });
    return lines;
  }

  test("adding an operation to a simulation leaves the earlier part of the trace unchanged", () => {
    const without = linesOf(quiet);
    const join = { kind: "join", atMs: 2_000, node: 0, group: "g", process: 0, meta: 1 } as const;
    const withJoin = linesOf({ ...quiet, operations: [join] });
    const early = (lines: readonly TraceLine[]) => lines.filter(({ atMs }) => atMs < 2_000);
    expect(early(withJoin)).toEqual(early(without));
    expect(withJoin.length).toBeGreaterThan(without.length);
  });

  test.each<[string, TestPlan["faults"][number]]>([
    ["a congested link", { kind: "clog", atMs: 1_000, forMs: 2_000, from: 0, to: 1, byMs: 50 }],
    ["one-way message loss", { kind: "deaf", atMs: 1_000, forMs: 300, from: 0, to: 1 }],
    ["a clock jump", { kind: "step", atMs: 1_000, node: 1, byMs: 5_000 }],
    ["clock drift", { kind: "drift", atMs: 1_000, forMs: 2_000, node: 1, rate: 1.05 }],
  ])("a simulated fault does not change message delays on unrelated links: %s", (_label, fault) => {
    const joins = [1_200, 1_500, 1_900].map((atMs) => ({
      ...({ kind: "join", node: 2, group: "g", process: 0, meta: 1 } as const),
      atMs,
    }));
    const receivedFromNode2 = (plan: TestPlan) =>
      linesOf(plan).filter(
        ({ kind, senderNodeIndex, text }) =>
          kind === "receive" && senderNodeIndex === 2 && text.includes(" g"),
      );
    const plan = { ...quiet, operations: joins };
    expect(receivedFromNode2({ ...plan, faults: [fault] })).toEqual(receivedFromNode2(plan));
    expect(receivedFromNode2(plan).length).toBeGreaterThanOrEqual(6);
  });
});

describe("nondeterminism guard", () => {
  test.each<[string, () => unknown]>([
    ["Date.now", () => Date.now()],
    ["performance.now", () => performance.now()],
    ["setTimeout", () => setTimeout(() => undefined, 1)],
    ["setInterval", () => setInterval(() => undefined, 1)],
    ["setImmediate", () => setImmediate(() => undefined)],
    ["queueMicrotask", () => queueMicrotask(() => undefined)],
    ["process.nextTick", () => process.nextTick(() => undefined)],
    ["crypto.randomUUID", () => crypto.randomUUID()],
    ["crypto.getRandomValues", () => crypto.getRandomValues(new Uint8Array(1))],
    ["AbortSignal.timeout", () => AbortSignal.timeout(1)],
    ["fetch", () => fetch("http://127.0.0.1:1")],
  ])("calling %s throws during a deterministic simulation, and works again afterwards", (_name, leak) => {
    expect(() => withDeterminismGuard(leak)).toThrow(NondeterminismError);
    const before = globalThis.setTimeout;
    withDeterminismGuard(() => undefined);
    expect(globalThis.setTimeout).toBe(before);
    expect(Date.now()).toBeGreaterThan(0);
    expect(crypto.randomUUID()).toHaveLength(36);
  });

  test("calling Math.random throws during a deterministic simulation, and works again afterwards", () => {
    const random: () => number = Reflect.get(Math, "random");
    expect(() => withDeterminismGuard(() => (Reflect.get(Math, "random") as typeof random)())).toThrow(
      NondeterminismError,
    );
    expect(Reflect.get(Math, "random")).toBe(random);
  });

  test("the guard of whole nodes reports real time even if its error is caught", () => {
    const leaks = [() => new Date(), () => Date.now(), () => setTimeout(() => {}), () => crypto.randomUUID()];
    const reported: unknown[] = [];
    const guard = new DeterminismGuard((_, cause) => reported.push(cause));
    guard.install();
    try {
      for (const leak of leaks) expect(leak).toThrow("in a simulation");
    } finally {
      guard.remove();
    }
    expect(reported).toHaveLength(leaks.length);
  });

  test("simulator reports a read of the real clock as a violation", () => {
    const { violation } = simulateSeedOrPlan("leak", {
      invariants: [() => ({ afterStateTransition: () => void Date.now() })],
    });
    expect(violation?.invariant).toBe("no machine throws");
    expect(violation?.seen).toContain("now is nondeterministic and must not be used in a simulated run");
  });
});
