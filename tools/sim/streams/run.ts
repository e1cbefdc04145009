import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { CheckedStream } from "./checked-stream.ts";
import { INVARIANT_LEAVES_NOTHING } from "./invariants.ts";
import { NODE_COUNT, SETUP_AT_MS, type StreamTestPlan } from "./plan.ts";
import { StreamSimulation } from "./simulation.ts";

const POLL_MS = 500;

/** Runs one streams plan on real nodes. Only one run at a time per OS process, because it replaces the global timers. */
export function runStreamTestPlan(
  plan: StreamTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
  return runObjectSimulation(new StreamSimulation(plan, tracer), (world, { injectedFaults }) => {
    for (const { kind } of plan.faults) injectedFaults.set(kind, (injectedFaults.get(kind) ?? 0) + 1);
    return execute(world, plan);
  });
}

async function execute(world: StreamSimulation, plan: StreamTestPlan): Promise<void> {
  const { cluster } = world;
  const streams: CheckedStream[] = [];
  for (let index = 0; index < NODE_COUNT; index += 1) void world.startNode(index);
  for (const fault of plan.faults) cluster.clock.after(fault.atMs, () => world.inject(fault));
  await cluster.runFor(SETUP_AT_MS);
  for (const [index, each] of plan.operations.entries())
    world.runOn(each.node, each.atMs - SETUP_AT_MS, (node, member) =>
      streams.push(new CheckedStream(world, each, `stream-${index}`, node, member)),
    );
  const startsMs = plan.operations.flatMap(({ atMs, readers }) => [
    atMs,
    ...readers.map(({ afterMs }) => atMs + afterMs),
  ]);
  for (let overAtMs = Math.max(plan.restAtMs, ...startsMs); !world.isOverdue(overAtMs); ) {
    await cluster.runFor(POLL_MS);
    for (const stream of streams) stream.checkProgress();
    if (!streams.every(({ isOver }) => isOver)) overAtMs = Math.max(overAtMs, cluster.nowMs);
  }
  for (const { name, node } of cluster.present) {
    if (node === undefined) continue;
    const { mailboxes, monitors, pendingCalls, processes, streams: stats } = node.stats();
    const left = {
      bytes: stats?.bytes ?? 0,
      mailboxes,
      monitors,
      open: stats?.open ?? 0,
      pendingCalls,
      processes,
    };
    if (Object.values(left).some((count) => count > 0))
      throw world.reportViolation(INVARIANT_LEAVES_NOTHING, `${name} has ${JSON.stringify(left)}`);
  }
}
