import { DeterminismGuard } from "../../../src/testing/guard.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { NO_THROW_RULE, type RunResult } from "../run.ts";
import { Violation } from "../violation.ts";
import { stackOf } from "./context.ts";
import { ObjectFaults } from "./faults.ts";
import { ObjectOperations } from "./operations.ts";
import type { ObjectPlan } from "./plan.ts";
import { checkAtRest, REST_MS } from "./rest.ts";
import { ObjectWorld } from "./world.ts";

/** Carries one plan out, on real nodes. One at a time in one OS process: it takes real time's place. */
export function runObjects(plan: ObjectPlan, tell?: Tracer): Promise<RunResult> {
  return runWorld(new ObjectWorld(plan, tell), carryOut);
}

/** Runs `play` under the determinism guard, and reports the first violation. */
export async function runWorld<W extends ObjectWorld>(
  world: W,
  play: (world: W, faults: ObjectFaults) => Promise<void>,
): Promise<RunResult> {
  const faults = new ObjectFaults(world);
  const guard = new DeterminismGuard((problem, cause) =>
    world.fail(NO_THROW_RULE, `${problem}: ${stackOf(cause)}`),
  );
  guard.install();
  try {
    await play(world, faults);
  } catch (error) {
    if (!(error instanceof Violation)) world.fail(NO_THROW_RULE, stackOf(error));
  } finally {
    guard.remove();
    for (const { name } of world.nodes.present) world.nodes.kill(name);
  }
  const { marks, nodes, trace, violation } = world;
  const { injected } = faults;
  return {
    seed: world.plan.seed,
    events: nodes.events,
    hash: trace.value,
    marks: [...marks].sort(),
    injected,
    effective: new Set(injected.keys()),
    violation: violation && { invariant: violation.invariant, seen: violation.seen, atMs: violation.atMs },
  };
}

async function carryOut(world: ObjectWorld, faults: ObjectFaults): Promise<void> {
  const { nodes, plan } = world;
  const operations = new ObjectOperations(world);
  for (let place = 0; place < plan.nodes; place += 1) void world.start(place);
  for (const operation of plan.operations)
    nodes.clock.after(operation.atMs, () => void operations.carryOut(operation));
  for (const fault of plan.faults) nodes.clock.after(fault.atMs, () => void faults.inject(fault));
  await nodes.runFor(plan.restAtMs);
  faults.endAll();
  await nodes.runFor(REST_MS);
  await checkAtRest(world);
}
