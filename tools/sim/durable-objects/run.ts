import { InvariantViolation } from "../checking/violation.ts";
import { DeterminismGuard } from "../determinism/async-guard.ts";
import {
  originalStackTraceOf,
  useDeterministicStackTraces,
} from "../determinism/deterministic-stack-traces.ts";
import { INVARIANT_NO_UNCAUGHT_EXCEPTIONS, type SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { ClusterFaultInjector } from "./faults.ts";
import { runFinalChecks, STABILIZATION_PERIOD_MS } from "./final-checks.ts";
import { ObjectOperationRunner } from "./operations.ts";
import type { ObjectTestPlan } from "./plan.ts";
import { DurableObjectSimulation } from "./simulation.ts";

/**
 * Runs one object plan on real nodes. Only one run at a time per OS process, because it replaces the global timers and
 * clock.
 */
export function runObjectTestPlan(
  plan: ObjectTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
  return runObjectSimulation(new DurableObjectSimulation(plan, tracer), executeTestPlan);
}

/** Runs `execute` with real time and randomness blocked, and reports the first invariant violation. */
export async function runObjectSimulation<W extends DurableObjectSimulation>(
  world: W,
  executeTestPlan: (world: W, faults: ClusterFaultInjector) => Promise<void>,
): Promise<SimulationResult> {
  const faults = new ClusterFaultInjector(world);
  const guard = new DeterminismGuard((problem, cause) =>
    world.reportViolation(INVARIANT_NO_UNCAUGHT_EXCEPTIONS, `${problem}: ${originalStackTraceOf(cause)}`),
  );
  const restoreStacks = useDeterministicStackTraces();
  guard.install();
  try {
    await executeTestPlan(world, faults);
  } catch (error) {
    if (!(error instanceof InvariantViolation))
      world.reportViolation(INVARIANT_NO_UNCAUGHT_EXCEPTIONS, originalStackTraceOf(error));
  } finally {
    guard.remove();
    restoreStacks();
    for (const { name } of world.cluster.present) world.cluster.kill(name);
  }
  const { coveragePoints, cluster, traceHash, firstInvariantViolation } = world;
  const { injectedFaults } = faults;
  return {
    seed: world.plan.seed,
    eventCount: cluster.events,
    traceHash: traceHash.hexDigest,
    coveragePoints: [...coveragePoints].sort(),
    injectedFaults,
    triggeredFaultKinds: new Set(injectedFaults.keys()),
    violation: firstInvariantViolation && {
      invariant: firstInvariantViolation.invariant,
      seen: firstInvariantViolation.seen,
      atMs: firstInvariantViolation.atMs,
    },
  };
}

async function executeTestPlan(world: DurableObjectSimulation, faults: ClusterFaultInjector): Promise<void> {
  const { cluster, plan } = world;
  const operations = new ObjectOperationRunner(world);
  for (let nodeIndex = 0; nodeIndex < plan.nodes; nodeIndex += 1) void world.startNode(nodeIndex);
  for (const operation of plan.operations)
    cluster.clock.after(operation.atMs, () => void operations.execute(operation));
  for (const fault of plan.faults) cluster.clock.after(fault.atMs, () => void faults.inject(fault));
  await cluster.runFor(plan.restAtMs);
  faults.endAllFaults();
  await cluster.runFor(STABILIZATION_PERIOD_MS);
  await runFinalChecks(world);
}
