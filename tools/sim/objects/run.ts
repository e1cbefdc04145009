import { DeterminismGuard } from "../../../src/testing/guard.ts";
import { stackTraceOf, useFixedStackTraces } from "../fixed-stack-traces.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { INVARIANT_STATE_MACHINES_NEVER_THROW, type RunResult } from "../run.ts";
import { InvariantViolation } from "../violation.ts";
import { ClusterFaultInjector } from "./faults.ts";
import { ObjectOperationRunner } from "./operations.ts";
import type { ObjectTestPlan } from "./plan.ts";
import { checkAtQuiescence, STABILIZATION_PERIOD_MS } from "./quiescence-checks.ts";
import { DurableObjectSimulation } from "./world.ts";

/**
 * Runs one object plan on real nodes. Only one run at a time per OS process, because it replaces the global timers and
 * clock.
 */
export function runObjectPlan(plan: ObjectTestPlan, tracer?: Tracer): Promise<RunResult> {
  return runObjectSimulation(new DurableObjectSimulation(plan, tracer), executeTestPlan);
}

/** Runs `execute` with real time and randomness blocked, and reports the first invariant violation. */
export async function runObjectSimulation<W extends DurableObjectSimulation>(
  world: W,
  executeTestPlan: (world: W, faults: ClusterFaultInjector) => Promise<void>,
): Promise<RunResult> {
  const faults = new ClusterFaultInjector(world);
  const guard = new DeterminismGuard((problem, cause) =>
    world.fail(INVARIANT_STATE_MACHINES_NEVER_THROW, `${problem}: ${stackTraceOf(cause)}`),
  );
  const restoreStacks = useFixedStackTraces();
  guard.install();
  try {
    await executeTestPlan(world, faults);
  } catch (error) {
    if (!(error instanceof InvariantViolation))
      world.fail(INVARIANT_STATE_MACHINES_NEVER_THROW, stackTraceOf(error));
  } finally {
    guard.remove();
    restoreStacks();
    for (const { name } of world.nodes.present) world.nodes.kill(name);
  }
  const { coverage, nodes, trace, violation } = world;
  const { injectedFaults } = faults;
  return {
    seed: world.plan.seed,
    events: nodes.events,
    hash: trace.value,
    coveragePoints: [...coverage].sort(),
    injectedFaults,
    faultsThatHadEffect: new Set(injectedFaults.keys()),
    violation: violation && { invariant: violation.invariant, seen: violation.seen, atMs: violation.atMs },
  };
}

async function executeTestPlan(world: DurableObjectSimulation, faults: ClusterFaultInjector): Promise<void> {
  const { nodes, plan } = world;
  const operations = new ObjectOperationRunner(world);
  for (let nodeIndex = 0; nodeIndex < plan.nodes; nodeIndex += 1) void world.start(nodeIndex);
  for (const operation of plan.operations)
    nodes.clock.after(operation.atMs, () => void operations.execute(operation));
  for (const fault of plan.faults) nodes.clock.after(fault.atMs, () => void faults.inject(fault));
  await nodes.runFor(plan.restAtMs);
  faults.endAll();
  await nodes.runFor(STABILIZATION_PERIOD_MS);
  await checkAtQuiescence(world);
}
