import type { InvariantChecker } from "../checking/invariant-checker.ts";
import { InvariantViolation } from "../checking/violation.ts";
import { CoverageRecorder } from "../coverage/coverage-recorder.ts";
import { withDeterminismGuard } from "../determinism/determinism-guard.ts";
import { CLUSTER_INVARIANTS } from "../invariants/cluster-invariants.ts";
import type { TestPlan } from "../plans/plan.ts";
import { generateStateMachineTestPlan } from "../plans/state-machine-scenarios.ts";
import { SimulatedCluster } from "../state-machine/cluster.ts";
import { FaultInjector } from "../state-machine/faults.ts";
import { OperationRunner } from "../state-machine/operations.ts";
import { describeFault, type TraceLine } from "../state-machine/trace-lines.ts";
import { SnapshotTransfers } from "./snapshot-transfers.ts";

/** The time allowed to reach quiescence: enough for failure detection, a bus outage and a request timeout in sequence. */
export const SETTLING_TIME_AFTER_FAULTS_MS = 25_000;

/** The invariant name under which unexpected exceptions are reported. */
export const INVARIANT_NO_UNCAUGHT_EXCEPTIONS = "no machine throws";

/** How many stack frames to capture for an unexpected exception. */
const MAX_STACK_FRAMES = 10;

/** An invariant violation as plain data. */
export interface InvariantViolationInfo {
  readonly invariant: string;
  readonly seen: string;
  readonly atMs: number;
}

/** The result of running one plan. */
export interface SimulationResult {
  readonly seed: string;
  readonly eventCount: number;
  /** The run's fingerprint. Identical runs have the same hash. */
  readonly traceHash: string;
  readonly coveragePoints: readonly string[];
  /** How often each kind of fault was injected. */
  readonly injectedFaults: ReadonlyMap<string, number>;
  /** The kinds of fault that had an observable effect. */
  readonly triggeredFaultKinds: ReadonlySet<string>;
  readonly violation: InvariantViolationInfo | undefined;
}

export interface SimulationOptions {
  /** The invariants to check instead of the default ones. */
  readonly invariants?: readonly ((world: SimulatedCluster) => InvariantChecker)[] | undefined;
  /** Receives a human-readable trace line for each event. */
  readonly tracer?: ((line: TraceLine) => void) | undefined;
}

/** @param seed a plan, or the seed to generate one from */
export function simulateSeedOrPlan(
  seed: string | TestPlan,
  options: SimulationOptions = {},
): SimulationResult {
  const plan = typeof seed === "string" ? generateStateMachineTestPlan(seed) : seed;
  // Run without stack traces first, and rerun with them only after an exception. A traced run must not be repeated.
  if (options.tracer === undefined) {
    const result = withDeterminismGuard(() =>
      withStackTraceLimit(0, () => simulateStateMachines(plan, options)),
    );
    if (result.violation?.invariant !== INVARIANT_NO_UNCAUGHT_EXCEPTIONS) return result;
  }
  return withDeterminismGuard(() =>
    withStackTraceLimit(MAX_STACK_FRAMES, () => simulateStateMachines(plan, options)),
  );
}

/**
 * Sets the stack trace limit during `run`. Refused requests create many errors, and their stacks would cost more than
 * all invariants.
 */
function withStackTraceLimit<T>(lines: number, run: () => T): T {
  const before = Error.stackTraceLimit;
  Error.stackTraceLimit = lines;
  try {
    return run();
  } finally {
    Error.stackTraceLimit = before;
  }
}

function simulateStateMachines(plan: TestPlan, options: SimulationOptions): SimulationResult {
  const snapshots = new SnapshotTransfers();
  const invariants = [
    ...(options.invariants ?? CLUSTER_INVARIANTS),
    (each: SimulatedCluster) => new CoverageRecorder(each),
    () => snapshots,
  ];
  const world = new SimulatedCluster(plan, { invariants, tracer: options.tracer });
  const violation = runAndCatchViolation(world, snapshots);
  return {
    seed: plan.seed,
    eventCount: world.eventCount,
    traceHash: world.traceHash.hexDigest,
    coveragePoints: [...world.coveragePoints],
    injectedFaults: world.injectionCountByFaultKind,
    triggeredFaultKinds: world.triggeredFaultKinds,
    violation,
  };
}

/** Executes the plan's operations and faults, then runs on until quiescence. */
function executeTestPlan(world: SimulatedCluster, snapshots: SnapshotTransfers): void {
  const { clock, plan } = world;
  const operations = new OperationRunner(world);
  const faults = new FaultInjector(world);
  const at = (atMs: number, run: () => void): void => {
    clock.after(Math.max(0, atMs - world.nowMs), run);
  };
  for (let nodeIndex = 0; nodeIndex < plan.nodes; nodeIndex += 1) world.startNode(nodeIndex);
  for (const operation of plan.operations) at(operation.atMs, () => operations.execute(operation));
  for (const fault of plan.faults)
    at(fault.atMs, () => {
      world.traceEvent("node" in fault ? fault.node : -1, "fault", describeFault(fault));
      faults.inject(fault);
    });
  clock.runUntil(plan.restAtMs);
  faults.endAllFaults();
  snapshots.runUntilQuiet(world, plan.restAtMs + SETTLING_TIME_AFTER_FAULTS_MS);
  world.checkAtEndOfRun();
}

function runAndCatchViolation(
  world: SimulatedCluster,
  snapshots: SnapshotTransfers,
): InvariantViolationInfo | undefined {
  try {
    executeTestPlan(world, snapshots);
    return undefined;
  } catch (error) {
    if (error instanceof InvariantViolation) {
      const { invariant, seen, atMs } = error;
      return { invariant, seen, atMs };
    }
    return { invariant: INVARIANT_NO_UNCAUGHT_EXCEPTIONS, seen: describeError(error), atMs: world.nowMs };
  }
}

/** Formats an error as its message and its top stack frames. */
function describeError(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const frames = (error.stack ?? "").split("\n").filter((line) => line.trimStart().startsWith("at "));
  return [`${error.name}: ${error.message}`, ...frames.slice(0, 4)].join("\n");
}
