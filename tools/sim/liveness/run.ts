import { RollcallError, TimeoutError } from "../../../src/kernel/errors/errors.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { Job } from "../cluster/busy-process-clock.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { CLEANUP_MS, FAILOVER_MS } from "./bounds.ts";
import { Holdings } from "./holdings.ts";
import {
  INVARIANT_NOTHING_PENDING,
  INVARIANT_SAVES,
  INVARIANT_SETTLES,
  INVARIANT_SHOWS,
  INVARIANT_SUCCEEDS,
} from "./invariants.ts";
import {
  type Busy,
  type LivenessTestPlan,
  type Loss,
  NODE_COUNT,
  PEER,
  type Reconnect,
  SETUP_AT_MS,
  type Traffic,
} from "./plan.ts";
import { LivenessSimulation } from "./simulation.ts";
import { type Action, Target } from "./targets.ts";

/** Runs one liveness plan on real nodes. Only one run at a time per OS process, because it replaces the global timers. */
export function runLivenessTestPlan(
  plan: LivenessTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
  return runObjectSimulation(new LivenessSimulation(plan, tracer), (world, { injectedFaults }) => {
    for (const { kind } of plan.faults) injectedFaults.set(kind, (injectedFaults.get(kind) ?? 0) + 1);
    return execute(world, plan);
  });
}

async function execute(world: LivenessSimulation, plan: LivenessTestPlan): Promise<void> {
  const { cluster } = world;
  const holdings = new Holdings(world);
  for (let index = 0; index < NODE_COUNT; index += 1) void world.startNode(index);
  for (const fault of plan.faults)
    cluster.clock.after(fault.atMs, () => {
      if (fault.kind === "busy") keepBusy(world, fault);
      else if (fault.kind === "loss") dropFrames(world, fault);
      else if (fault.kind === "reconnect") reconnect(world, fault);
      else void holdings.depart(fault);
    });
  await cluster.runFor(SETUP_AT_MS);
  for (const index of world.healthy) void holdings.setUp(index);
  for (const [index, traffic] of plan.operations.entries())
    void runTraffic(world, traffic, `target-${index}`);
  const lastStartMs = plan.operations.map(({ atMs, count, everyMs }) => atMs + count * everyMs);
  await cluster.runFor(Math.max(plan.restAtMs, ...lastStartMs) - SETUP_AT_MS);
  await cluster.runFor(CLEANUP_MS);
  checkNothingIsPending(world);
  for (const index of world.healthy) {
    const { failedSaves } = world.node(index).stats().objects;
    if (failedSaves > 0) throw world.reportViolation(INVARIANT_SAVES, `${failedSaves} failed on n${index}`);
  }
}

function keepBusy(world: LivenessSimulation, fault: Busy): void {
  const { callers, forMs, jobMs, mixMs = [jobMs], node, position } = fault;
  const clock = world.cluster.at(`n${node}`)?.clock;
  if (clock === undefined) return;
  world.recordEvent(
    `n${node}`,
    `runs jobs of ${mixMs.join(", ")} ms (${callers === undefined ? position : "in a handler"})`,
    "fault",
  );
  let jobs = 0;
  const job: Job = {
    position,
    get jobMs() {
      jobs += 1;
      return mixMs[jobs % mixMs.length] ?? jobMs;
    },
  };
  if (callers === undefined) world.cluster.clock.after(forMs, clock.keepBusy(job));
  else for (let caller = 0; caller < callers; caller += 1) void requestJobs(world, fault, job);
}

async function requestJobs(world: LivenessSimulation, { atMs, forMs, node }: Busy, job: Job): Promise<void> {
  const from = (node + 1) % PEER;
  const { clock, network } = world.cluster;
  const { pid } = world.node(node).spawn(() => {
    const { jobMs } = job;
    world.clockOf(node).block(jobMs);
    // What the handler's microtasks send must not arrive before the job has ended.
    for (const to of world.healthy) clock.after(0, network.clog(`n${node}`, `n${to}`, jobMs));
  });
  while (world.cluster.nowMs < atMs + forMs)
    await world
      .node(from)
      .call(pid, "job", { timeoutMs: Number.POSITIVE_INFINITY })
      // A loss or a reconnect may drop the call.
      .catch((error: unknown) => (error instanceof TimeoutError ? undefined : Promise.reject(error)));
}

function dropFrames(world: LivenessSimulation, { forMs, isMutual, node, to }: Loss): void {
  const { clock, network } = world.cluster;
  world.recordEvent(
    `n${node}`,
    `loses frames ${isMutual ? "to and from" : "to"} n${to} for ${forMs} ms`,
    "fault",
  );
  clock.after(forMs, network.deafen(`n${node}`, `n${to}`));
  if (isMutual) clock.after(forMs, network.deafen(`n${to}`, `n${node}`));
}

function reconnect(world: LivenessSimulation, { forMs, node }: Reconnect): void {
  const { clock, network } = world.cluster;
  if (!world.isHealthy(node)) return;
  world.recordEvent(`n${node}`, `is disconnected for ${forMs} ms`, "fault");
  network.disconnect(`n${node}`);
  clock.after(forMs, () => {
    network.reconnect(`n${node}`);
    if (world.healthy.some((index) => world.clockOf(index).isBusy))
      world.coveragePoints.add("a peer reconnects during a job");
  });
}

async function runTraffic(world: LivenessSimulation, traffic: Traffic, name: string): Promise<void> {
  const { atMs, everyMs, kind, node, timeout, to } = traffic;
  const actions = await new Target(world, traffic, name).prepare();
  for (const [id, action] of actions.entries()) {
    await pause(world.cluster.clock, atMs + id * everyMs - world.cluster.nowMs);
    void runAction(
      world,
      traffic,
      action,
      `${kind} ${id} of ${name} (n${node} to n${to}, timeout: ${timeout})`,
    );
  }
}

async function runAction(
  world: LivenessSimulation,
  traffic: Traffic,
  action: Action,
  what: string,
): Promise<void> {
  const { bounds, cluster, coveragePoints } = world;
  const { kind, node, to } = traffic;
  const { before, hasArrived, shows, start } = action;
  const withinMs = bounds.settleMs + (kind === "stream" || kind === "objectWatch" ? FAILOVER_MS : 0);
  if (before !== undefined) await world.within(withinMs, INVARIANT_SETTLES, `preparing ${what}`, before());
  await world.turnOf(node);
  const startedAtMs = cluster.nowMs;
  world.recordEvent(`n${node}`, `starts ${what}`);
  try {
    await world.within(withinMs, INVARIANT_SETTLES, what, Promise.resolve(start()));
  } catch (error) {
    const seen = `${what} fails after ${Math.round(cluster.nowMs - startedAtMs)} ms: ${String(error)}`;
    world.recordEvent(`n${node}`, seen);
    if (!(error instanceof RollcallError && bounds.mayFail(traffic, error, startedAtMs, cluster.nowMs)))
      world.reportViolation(INVARIANT_SUCCEEDS, seen);
    else if (bounds.mayBeLost(traffic, startedAtMs)) coveragePoints.add(`a loss fails ${kind}`);
    return;
  }
  world.recordEvent(`n${node}`, `ends ${what}`);
  if (world.clockOf(node).isBusy) coveragePoints.add(`${kind} from a busy node`);
  if (world.clockOf(to).isBusy) coveragePoints.add(`${kind} to a busy node`);
  const isShown = (): boolean =>
    world.healthy.every((index) => shows?.(world.node(index)) ?? true) &&
    (bounds.mayBeLost(traffic, startedAtMs) || (hasArrived?.() ?? true));
  await world.within(withinMs, INVARIANT_SHOWS, `the effect of ${what}`, world.until(isShown));
}

function checkNothingIsPending(world: LivenessSimulation): void {
  if (world.unmet > 0)
    throw world.reportViolation(
      INVARIANT_NOTHING_PENDING,
      `${world.unmet} operations or effects are pending`,
    );
  for (const index of world.healthy) {
    const { awaitingNames, leases, mailboxes, pendingCalls, pendingRequests } = world.node(index).stats();
    // The standbys of singletons wait for ever.
    const requests = pendingRequests - awaitingNames;
    const pending = { pendingCalls, requests, mailboxes, lookups: leases.lookups };
    if (Object.values(pending).some((count) => count > 0))
      throw world.reportViolation(INVARIANT_NOTHING_PENDING, `n${index} has ${JSON.stringify(pending)}`);
  }
}
