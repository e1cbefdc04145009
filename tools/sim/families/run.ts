import { BACKOFF_MS, STABLE_RUN_MS } from "../../../src/features/singleton/backoff.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { injectFamilyFault } from "./faults.ts";
import {
  INVARIANT_FAIL_RESTARTS_JOB,
  INVARIANT_FAILED_STARTS_ARE_RETRIED,
  INVARIANT_JOBS_ARE_BALANCED,
  INVARIANT_JOBS_ARE_HANDED_OVER,
  INVARIANT_JOBS_FAIL_OVER,
  INVARIANT_KEYS_RUN_ONCE,
  INVARIANT_RUNS_ARE_STOPPED,
} from "./invariants.ts";
import type { JobRun } from "./job.ts";
import { type FamilyFault, type FamilyTestPlan, isGracefulFault, isNodeFault, MAX_KEYS } from "./plan.ts";
import { FamilySimulation, NODE_COUNT, REBALANCE_AFTER_MS } from "./simulation.ts";

const CHECK_EVERY_MS = 250;
const MOVE_MS = 3_000;
/** Time until a silent node is declared down, its leases have expired, and its jobs have moved. */
const DETECTION_MS = 18_000;
const RECOVERY_MS = 45_000;
/** A node on which jobs have failed gets none for minutes. */
const RECOVERY_FROM_FAILURES_MS = 1_500_000;

/** Runs one families plan on real nodes. Only one run at a time per OS process, because it replaces the global timers and clock. */
export function runFamilyTestPlan(
  plan: FamilyTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
  return runObjectSimulation(new FamilySimulation(plan, tracer), execute);
}

async function execute(world: FamilySimulation, injector: ClusterFaultInjector): Promise<void> {
  const { cluster, familyPlan } = world;
  for (let index = 0; index < NODE_COUNT; index += 1) void world.addNode();
  await expectRest(world, REBALANCE_AFTER_MS);
  for (const round of new Set(familyPlan.faults.map((fault) => fault.round))) {
    const faults = familyPlan.faults.filter((fault) => fault.round === round);
    const isGraceful = faults.every(isGracefulFault);
    const keepsStates = !faults.some(isNodeFault);
    const firstRuns = world.liveRuns;
    const firstId = world.runs.length;
    world.isGracefulRound = isGraceful;
    world.predecessors = keepsStates ? new Map(world.liveRuns.map((run) => [run.key, run])) : undefined;
    let active = faults.length;
    for (const fault of faults)
      cluster.clock.after(
        fault.atMs,
        () => void injectFamilyFault(world, injector, fault).then(() => active--),
      );
    // A bad list must make no difference to another fault (J3).
    const [single, ...others] = faults.filter(({ kind }) => kind !== "badList");
    if (!familyPlan.unreliable && single !== undefined && others.length === 0 && single.forMs > DETECTION_MS)
      await checkSingleFault(world, single);
    // The start or drain of a node that crashes never ends.
    const limitMs = (familyPlan.unreliable ? 6 : 2) * RECOVERY_MS;
    for (let waitedMs = 0; active > 0 && waitedMs < limitMs; waitedMs += CHECK_EVERY_MS) {
      if (familyPlan.unreliable?.hasHandler) world.messageSomeJob();
      await cluster.runFor(CHECK_EVERY_MS);
    }
    await expectRest(world, isGraceful ? REBALANCE_AFTER_MS : STABLE_RUN_MS);
    await expectStopped(world, [...firstRuns, ...world.runs.slice(firstId)]);
  }
}

function expectStopped(world: FamilySimulation, runs: readonly JobRun[]): Promise<void> {
  return expectWithin(world, INVARIANT_RUNS_ARE_STOPPED, RECOVERY_MS, () =>
    runs.every(
      ({ member, phase, signal }) => phase !== "running" || !signal.aborted || member.state === "gone",
    ),
  );
}

/** In a balanced cluster, one fault restarts exactly the jobs that it hits, once each and in time. */
async function checkSingleFault(
  world: FamilySimulation,
  { atMs, choice, kind, node }: FamilyFault,
): Promise<void> {
  const {
    cluster,
    familyPlan: { strict },
    hosts,
    runs,
  } = world;
  const member = hosts[node % hosts.length];
  const hit = world.liveRuns.filter((run) => kind === "rollout" || run.member === member);
  const firstId = runs.length;
  const hasMoved = (): boolean => keysOf(runs.slice(firstId)) === keysOf(hit) && runsAllKeys(world);
  const isSpread = (): boolean => hasMoved() && isBalanced(world);
  // The planner may try one healthy job on the node that has become empty.
  const hasLeftBrokenNode = (): boolean => runsAllKeys(world) && runs.length - firstId <= hit.length + 1;
  const sideRunsAll = (isCutOff: boolean): boolean =>
    runsAllKeys(
      world,
      world.liveRuns.filter((run) => (run.member === member) === isCutOff),
    );
  // A strict job stays on a node that is cut off, but still reaches the lease servers.
  const survivesSplit = (): boolean =>
    strict
      ? runsAllKeys(world) && (choice % 2 === 1 || sideRunsAll(false))
      : sideRunsAll(true) && sideRunsAll(false);
  const checks: Partial<Record<typeof kind, [string, number, () => boolean]>> = {
    crash: [INVARIANT_JOBS_FAIL_OVER, MOVE_MS + (strict ? DEFAULT_LEASE_SETTINGS.ttlMs : 0), isSpread],
    drain: [INVARIANT_JOBS_ARE_HANDED_OVER, MOVE_MS, isSpread],
    leave: [INVARIANT_JOBS_ARE_HANDED_OVER, MOVE_MS, isSpread],
    rollout: [INVARIANT_JOBS_ARE_HANDED_OVER, hosts.length * MOVE_MS, isSpread],
    cut: [INVARIANT_KEYS_RUN_ONCE, DETECTION_MS, survivesSplit],
    brokenNode: [INVARIANT_FAILED_STARTS_ARE_RETRIED, 2 * MOVE_MS, hasLeftBrokenNode],
    fail: [INVARIANT_FAIL_RESTARTS_JOB, 1_500, hasMoved],
  };
  const check = checks[kind];
  if (check === undefined) return;
  await cluster.runFor(atMs + 1);
  await expectWithin(world, ...check);
  world.coveragePoints.add(`a single ${kind} is checked`);
}

/** Waits until each key runs once, the counts are even, and no job has started for `quietMs`. */
async function expectRest(world: FamilySimulation, quietMs: number): Promise<void> {
  const { cluster, coveragePoints, runs } = world;
  const { startMs, stopMs, unreliable } = world.familyPlan;
  const moveMs = unreliable ? MOVE_MS + startMs + stopMs + unreliable.handleMs : 0;
  const haveStarted = (): boolean =>
    runsAllKeys(world) && world.liveRuns.every(({ phase }) => phase === "running");
  await expectWithin(
    world,
    INVARIANT_KEYS_RUN_ONCE,
    RECOVERY_MS + (unreliable ? BACKOFF_MS.last + MAX_KEYS * moveMs : 0),
    haveStarted,
  );
  const hasFailed = coveragePoints.has("a start fails") || coveragePoints.has("a job calls fail()");
  // Only the quick plans wait until a node on which jobs failed gets jobs again (J8), because that takes long to simulate.
  const mayBeUneven = unreliable !== undefined && hasFailed;
  const limitMs = (hasFailed ? RECOVERY_FROM_FAILURES_MS : RECOVERY_MS) + MAX_KEYS * moveMs;
  let since = { atMs: cluster.nowMs, runs: runs.length };
  await expectWithin(world, INVARIANT_JOBS_ARE_BALANCED, limitMs, () => {
    if (runs.length > since.runs || !haveStarted() || !(mayBeUneven || isBalanced(world)))
      since = { atMs: cluster.nowMs, runs: runs.length };
    return cluster.nowMs - since.atMs > quietMs + CHECK_EVERY_MS;
  });
}

async function expectWithin(
  world: FamilySimulation,
  invariant: string,
  limitMs: number,
  holds: () => boolean,
): Promise<void> {
  for (let waitedMs = 0; !holds(); waitedMs += CHECK_EVERY_MS) {
    if (waitedMs >= limitMs) {
      const jobs = world.cluster.present.map(
        (each) => `${each.name} runs [${keysOf(world.liveRuns.filter(({ member }) => member === each))}]`,
      );
      throw world.reportViolation(
        invariant,
        `after ${limitMs} ms, ${jobs.join(", ")}, and the list is [${world.source.keys}]`,
      );
    }
    await world.cluster.runFor(CHECK_EVERY_MS);
  }
}

function runsAllKeys(world: FamilySimulation, runs = world.liveRuns): boolean {
  return keysOf(runs) === [...world.source.keys].sort().join();
}

function isBalanced({ hosts, liveRuns }: FamilySimulation): boolean {
  const counts = hosts.map((host) => liveRuns.filter(({ member }) => member === host).length);
  return Math.max(...counts) - Math.min(...counts) <= 1;
}

function keysOf(runs: readonly JobRun[]): string {
  return runs
    .map(({ key }) => key)
    .sort()
    .join();
}
