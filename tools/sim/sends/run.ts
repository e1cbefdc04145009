import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { checkBalance, countReported } from "./balance.ts";
import { HOLD_MS } from "./exceptions.ts";
import type { SendFault, SendTestPlan } from "./plan.ts";
import { SendSimulation } from "./simulation.ts";

const CHECK_EVERY_MS = 1_000;
/** Between two messages, a receiver can move several times, and run each of its callbacks each time. */
const MAX_CALLBACKS_WITHOUT_PROGRESS = 6;

/** Runs one sends plan on real nodes. Only one run at a time per OS process, because it replaces the global timers and clock. */
export function runSendTestPlan(plan: SendTestPlan, tracer?: TraceLineListener): Promise<SimulationResult> {
  return runObjectSimulation(new SendSimulation(plan, tracer), execute);
}

async function execute(world: SendSimulation, faults: ClusterFaultInjector): Promise<void> {
  const { cluster, ledger, sendPlan: plan } = world;
  const running = new Set<{ readonly member: NodeInstance }>();
  const schedule = (atMs: number, node: number, run: (member: NodeInstance) => Promise<void>) =>
    cluster.clock.after(atMs, async () => {
      const member = cluster.at(`n${node}`);
      if (member?.state !== "running") return;
      const step = { member };
      running.add(step);
      await run(member);
      running.delete(step);
    });
  for (let index = 0; index <= plan.hosts; index += 1) void world.addNode();
  for (const batch of plan.operations)
    schedule(batch.atMs, batch.node, (member) => world.sendBatch(member, batch));
  for (const fault of plan.faults)
    schedule(fault.atMs, fault.node, (member) => inject(world, faults, member, fault));
  await cluster.runFor(plan.restAtMs);

  const callbacksMs = plan.handleMs + plan.startMs + plan.stopMs + plan.storeMs;
  const patienceMs = 2 * HOLD_MS + MAX_CALLBACKS_WITHOUT_PROGRESS * callbacksMs;
  const isOver = (): boolean =>
    [...running].every(({ member }) => member.state === "gone") &&
    [...ledger.unhandled].every(({ exceptions }) => exceptions.size > 0) &&
    ledger.unhandled.size <= countReported(world);
  while (!isOver() && cluster.nowMs - world.progressAtMs < patienceMs) await cluster.runFor(CHECK_EVERY_MS);
  // A late report or a repeated message would come now.
  await cluster.runFor(2 * CHECK_EVERY_MS);
  checkBalance(world);
}

async function inject(
  world: SendSimulation,
  { injectedFaults }: ClusterFaultInjector,
  member: NodeInstance,
  { forMs, kind }: SendFault,
): Promise<void> {
  const { cluster, exceptions, leaseServers, sendPlan } = world;
  // Other receivers end with their lease. A strict singleton starts again.
  if (kind === "leaseOutage" && sendPlan.address !== "strictSingleton") return;
  injectedFaults.set(kind, (injectedFaults.get(kind) ?? 0) + 1);
  world.recordEvent(member.name, kind, "fault");
  switch (kind) {
    case "drain":
      return world.end(member, forMs);
    case "stop":
      return world.end(member, undefined);
    case "leave":
      return world.leave(member);
    case "join":
      return world.addNode();
    case "leaseOutage":
      for (const server of leaseServers.servers) leaseServers.cut(server);
      return pause(cluster.clock, forMs).then(() => leaseServers.heal());
    case "crash":
      exceptions.onCrashOrSplit(0);
      exceptions.onHostLeaves(member)();
      return cluster.kill(member.name);
    case "cut":
      exceptions.onCrashOrSplit(forMs);
      return pause(cluster.clock, forMs).then(cluster.network.cut([[member.name]], { apart: true }));
  }
}
