import { InvariantViolation } from "../checking/violation.ts";
import { DeterminismGuard } from "../determinism/async-guard.ts";
import {
  originalStackTraceOf,
  useDeterministicStackTraces,
} from "../determinism/deterministic-stack-traces.ts";
import type { TestPlan } from "../plans/plan.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { FaultInjector } from "./faults.ts";
import { checkClusterConverged, checkNoLeaksAfterStop } from "./final-checks.ts";
import { OperationRunner } from "./operations.ts";
import { SimulationRecorder } from "./simulation-recorder.ts";
import { TestAppRunner } from "./test-app-runner.ts";
import { PRESENCE_REPAIR_MS } from "./topics/presence-bounds.ts";
import { TopicLeakChecker } from "./topics/topic-leaks.ts";

/**
 * Time after the last fault for the cluster to become quiescent. It covers the bus grace period, failure detection and
 * repairs.
 */
export const STABILIZATION_PERIOD_MS = 25_000;
/** With bus routing, the slowest repair of presences takes longer. */
const BUS_STABILIZATION_PERIOD_MS = PRESENCE_REPAIR_MS.arbitrary + 2_000;
/** How many sequential frames the repairs need. Each adds one network delay to the wait for quiescence. */
const NETWORK_DELAYS_TO_CONVERGE = 8;
/** Time for the final broadcasts to arrive, and how often the outbound queues are polled during that time. */
const FINAL_BROADCAST_WAIT_MS = 500;
const OUTBOUND_QUEUE_POLL_COUNT = 20;
/** Time for `stop()` to finish and for the frames in flight to arrive. */
const STOP_DEADLINE_MS = 5_000;

export interface FullNodeSimulationResult {
  readonly simulatedEventCount: number;
  /** A fingerprint of everything that the programs observed, and of the final random state. */
  readonly traceHash: string;
  readonly coveragePoints: ReadonlySet<string>;
  readonly injectedFaultCounts: ReadonlyMap<PlannedFault["kind"], number>;
  /** How often each kind of fault had an effect. */
  readonly effectCountByFaultKind: Readonly<Record<string, number>>;
  readonly invariantViolation?: InvariantViolation;
}

/**
 * Runs a plan on real nodes through their public API. Only one run at a time per OS process, because its determinism
 * guard patches globals.
 */
export async function runFullNodeSimulation(
  plan: TestPlan,
  options: { readonly tracer?: TraceLineListener | undefined } = {},
): Promise<FullNodeSimulationResult> {
  const record = new SimulationRecorder(plan, options.tracer);
  const programs = new TestAppRunner(record);
  const guard = new DeterminismGuard((problem, cause) =>
    record.reportViolation(problem, originalStackTraceOf(cause)),
  );
  const restoreStacks = useDeterministicStackTraces("\n    at the simulation");
  guard.install();
  try {
    await executeTestPlan(record, programs);
  } catch (error) {
    // Expected API errors are caught where the call is made, so any other error here is a bug.
    if (!(error instanceof InvariantViolation))
      record.reportViolation("no method throws unexpectedly", originalStackTraceOf(error));
    else record.firstInvariantViolation ??= error;
  } finally {
    guard.remove();
    restoreStacks();
  }
  record.traceHash.addNumber(programs.conflictResolverChecker.nextRandomNumber);
  const { events, network } = record.cluster;
  return {
    simulatedEventCount: events,
    traceHash: record.traceHash.hexDigest,
    coveragePoints: record.coveragePoints,
    injectedFaultCounts: record.injectedFaultCounts,
    effectCountByFaultKind: { ...network.effects },
    ...(record.firstInvariantViolation === undefined
      ? {}
      : { invariantViolation: record.firstInvariantViolation }),
  };
}

async function executeTestPlan(record: SimulationRecorder, programs: TestAppRunner): Promise<void> {
  const { plan, cluster } = record;
  using leaks = plan.routing === "bus" ? new TopicLeakChecker(record) : undefined;
  if (plan.routing !== undefined) record.recordCoverage(`routing: ${plan.routing}`);
  const operations = new OperationRunner(record, programs);
  const faults = new FaultInjector(record, programs);
  for (let nodeIndex = 0; nodeIndex < plan.nodes; nodeIndex += 1) programs.startNode(nodeIndex);
  for (const operation of plan.operations)
    cluster.clock.after(operation.atMs, () => operations.run(operation));
  for (const fault of plan.faults) cluster.clock.after(fault.atMs, () => faults.injectFault(fault));
  await cluster.runFor(plan.restAtMs);
  faults.endAllFaults();
  const repairMs = plan.routing === "bus" ? BUS_STABILIZATION_PERIOD_MS : STABILIZATION_PERIOD_MS;
  await cluster.runFor(repairMs + NETWORK_DELAYS_TO_CONVERGE * record.maxNetworkDelayMs);
  await record.networkTrafficChecker?.checkIdleClusterTraffic();
  for (const program of programs.runningApps) programs.pubSubChecker.sendFinalBroadcasts(program);
  await checkOutboundQueuesEmpty(record, programs);
  checkClusterConverged(record, programs);
  programs.promiseTracker.checkAtEndOfRun();
  programs.deliveryChecker.checkAtEndOfRun();
  programs.callTimeoutChecker.checkAtEndOfRun();
  programs.pubSubChecker.checkAtEndOfRun(programs.runningApps);
  operations.checkAtEndOfRun();
  record.throwIfFailed();
  await leaks?.checkAtEndOfRun(programs);
  for (const member of cluster.present) void programs.stopNode(member);
  await cluster.runFor(STOP_DEADLINE_MS + record.maxNetworkDelayMs);
  checkNoLeaksAfterStop(record);
  programs.promiseTracker.checkAtEndOfRun();
  record.throwIfFailed();
}

/** Checks that each node's outbound queue empties between heartbeats, once the bus has confirmed its frames. */
async function checkOutboundQueuesEmpty(record: SimulationRecorder, programs: TestAppRunner): Promise<void> {
  const waiting = new Set(programs.runningApps);
  for (let poll = 0; poll < OUTBOUND_QUEUE_POLL_COUNT; poll += 1) {
    await record.cluster.runFor(FINAL_BROADCAST_WAIT_MS / OUTBOUND_QUEUE_POLL_COUNT);
    for (const program of waiting)
      if (program.node.stats().outbound.queuedBytes === 0) waiting.delete(program);
  }
  for (const { node } of waiting) {
    const { queuedBytes } = node.stats().outbound;
    record.reportViolation("the outbound queue empties", `${queuedBytes} bytes on ${node.id}`);
  }
}
