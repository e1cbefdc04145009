import { runObjectSimulation } from "../durable-objects/run.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { brokenInvariantOf, coveragePointOf, MAX_RETRY_MS } from "./checks.ts";
import { type Disconnect, NODE_COUNT, type ReconnectTestPlan, SETUP_AT_MS } from "./plan.ts";
import { type Operation, ReconnectSimulation } from "./simulation.ts";

/** Runs one reconnects plan on real nodes. Only one run at a time per OS process, because it replaces the global timers. */
export function runReconnectTestPlan(
  plan: ReconnectTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
  const fixed = { workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant: "available", idleMs: 1 } as const;
  const world = new ReconnectSimulation({ ...plan, ...fixed, operations: [] }, tracer);
  return runObjectSimulation(world, (_, { injectedFaults }) => {
    injectedFaults.set("disconnect", plan.faults.length);
    return execute(world, plan);
  });
}

async function execute(world: ReconnectSimulation, plan: ReconnectTestPlan): Promise<void> {
  const { cluster, operations } = world;
  for (let index = 0; index < NODE_COUNT; index += 1) void world.startNode(index);
  for (const fault of plan.faults) cluster.clock.after(fault.atMs, () => disconnect(world, fault));
  await cluster.runFor(SETUP_AT_MS);
  for (const traffic of plan.operations) world.schedule(traffic);
  await cluster.runFor(plan.restAtMs - SETUP_AT_MS + MAX_RETRY_MS);
  if (operations.some(({ endedAtMs }) => endedAtMs === undefined)) await cluster.runFor(MAX_RETRY_MS);
  for (const operation of operations) {
    const invariant = brokenInvariantOf(operation, plan, world.contacts);
    if (invariant !== undefined) throw world.reportViolation(invariant, describe(operation));
    const point = coveragePointOf(operation, plan);
    if (point !== undefined) world.coveragePoints.add(point);
  }
}

function disconnect(world: ReconnectSimulation, { forMs, node, noticeMs }: Disconnect): void {
  const { clock, network } = world.cluster;
  const name = `n${node}`;
  world.recordEvent(name, "loses its connection", "fault");
  network.disconnectUnnoticed(name);
  if (noticeMs < forMs) clock.after(noticeMs, () => network.noticeDrop(name));
  clock.after(forMs, () => {
    world.recordEvent(name, "reconnects", "fault");
    network.reconnect(name);
  });
}

function describe({ atMs, effects, endedAtMs, error, id, traffic }: Operation): string {
  const result = error === undefined ? "returned" : `failed with ${error.code} (${error.outcome})`;
  const end = endedAtMs === undefined ? "is still pending" : `${result} at ${Math.round(endedAtMs)} ms`;
  return `${traffic.kind} ${id} from n${traffic.node} to n${traffic.to} started at ${Math.round(atMs)} ms, took effect ${effects} times, and ${end}`;
}
