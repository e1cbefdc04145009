import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { checkBalance, countReported, isAccountedFor } from "./balance.ts";
import { HOLD_MS } from "./exceptions.ts";
import type { Batch, SendFault, SendTestPlan } from "./plan.ts";
import { SendSimulation } from "./simulation.ts";

const CHECK_EVERY_MS = 1_000;
/** A run goes on for this many checks after its last message, in case a report or a repeat comes late. */
const SETTLED_CHECKS = 3;
/** Between two messages, a receiver can move several times, and run each of its callbacks each time. */
const MAX_CALLBACKS_WITHOUT_PROGRESS = 6;

/** Runs one sends plan on real nodes. Only one run at a time per OS process, because it replaces the global timers and clock. */
export function runSendTestPlan(plan: SendTestPlan, tracer?: TraceLineListener): Promise<SimulationResult> {
  return runObjectSimulation(new SendSimulation(plan, tracer), execute);
}

async function execute(world: SendSimulation, faults: ClusterFaultInjector): Promise<void> {
  const { cluster, ledger, sendPlan: plan } = world;
  const running = new Map<Batch | SendFault, NodeInstance>();
  for (let index = 0; index <= plan.hosts; index += 1) void world.addNode();
  for (const step of [...plan.operations, ...plan.faults])
    cluster.clock.after(step.atMs, async () => {
      const holder = step.kind !== "send" && step.ofHolder ? world.latestHolder : undefined;
      const member = holder ?? cluster.at(`n${step.node}`);
      if (member?.state !== "running") return;
      running.set(step, member);
      await (step.kind === "send" ? world.sendBatch(member, step) : inject(world, faults, member, step));
      running.delete(step);
    });
  await cluster.runFor(plan.restAtMs);

  const callbacksMs = plan.handleMs + plan.startMs + plan.stopMs + plan.storeMs;
  const patienceMs = 2 * HOLD_MS + MAX_CALLBACKS_WITHOUT_PROGRESS * callbacksMs;
  const mayMatter = ([{ kind }, { state }]: [Batch | SendFault, NodeInstance]): boolean =>
    state !== "gone" && (kind === "send" || ledger.unhandled.size > 0 || countReported(world) > 0);
  for (
    let checks = 0;
    checks < SETTLED_CHECKS && cluster.nowMs < Math.max(plan.restAtMs, world.progressAtMs) + patienceMs;
  ) {
    await cluster.runFor(CHECK_EVERY_MS);
    checks = isAccountedFor(world) && ![...running].some(mayMatter) ? checks + 1 : 0;
  }
  checkBalance(world);
}

async function inject(
  world: SendSimulation,
  { injectedFaults }: ClusterFaultInjector,
  member: NodeInstance,
  { forMs, kind }: SendFault,
): Promise<void> {
  const { cluster, exceptions, leaseServers } = world;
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
      await pause(cluster.clock, forMs);
      exceptions.onLeaseOutageEnds();
      return leaseServers.heal();
    case "crash":
      exceptions.onCrashOrSplit(0);
      exceptions.onHostLeaves(member)();
      return cluster.kill(member.name);
    case "cut":
      exceptions.onCrashOrSplit(forMs);
      return pause(cluster.clock, forMs).then(cluster.network.cut([[member.name]], { apart: true }));
  }
}
