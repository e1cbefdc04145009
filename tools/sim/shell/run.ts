import { DeterminismGuard } from "../../../src/testing/guard.ts";
import { stackTraceOf, useFixedStackTraces } from "../fixed-stack-traces.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import type { Fault, TestPlan } from "../plan.ts";
import { InvariantViolation } from "../violation.ts";
import { FaultInjector } from "./faults.ts";
import { OperationRunner } from "./operations.ts";
import { checkNoLeaksAfterStop, checkQuiescentState } from "./quiescence.ts";
import { SimulatedApplications } from "./simulated-programs.ts";
import { SimulationRecord } from "./simulation-record.ts";

/**
 * Time after the last fault for the cluster to become quiescent. It covers the bus grace period, failure detection and
 * repairs.
 */
export const FULL_NODE_QUIESCENCE_WAIT_MS = 25_000;
/** How many sequential frames the repairs need. Each adds one network delay to the wait for quiescence. */
const NETWORK_HOPS_PER_RESYNC = 8;
/** Time for the final broadcasts to arrive, and how often the outbound queues are polled during that time. */
const FINAL_BROADCAST_DELIVERY_WAIT_MS = 500;
const OUTBOUND_QUEUE_POLL_COUNT = 20;
/** Time for `stop()` to finish and for the frames in flight to arrive. */
const STOP_DEADLINE_MS = 5_000;

export interface FullNodeRunResult {
  readonly events: number;
  /** A fingerprint of everything that the programs observed, and of the final random state. */
  readonly hash: string;
  readonly coveragePoints: ReadonlySet<string>;
  readonly injected: ReadonlyMap<Fault["kind"], number>;
  /** How often each kind of fault had an effect. */
  readonly faultEffectCounts: Readonly<Record<string, number>>;
  readonly violation?: InvariantViolation;
}

/**
 * Runs a plan on real nodes through their public API. Only one run at a time per OS process, because its determinism
 * guard patches globals.
 */
export async function runFullNodeSimulation(
  plan: TestPlan,
  options: { readonly tracer?: Tracer | undefined } = {},
): Promise<FullNodeRunResult> {
  const record = new SimulationRecord(plan, options.tracer);
  const programs = new SimulatedApplications(record);
  const guard = new DeterminismGuard((problem, cause) => record.fail(problem, stackTraceOf(cause)));
  const restoreStacks = useFixedStackTraces("\n    at the simulation");
  guard.install();
  try {
    await runPlan(record, programs);
  } catch (error) {
    // Expected API errors are caught where the call is made, so any other error here is a bug.
    if (!(error instanceof InvariantViolation))
      record.fail("no method throws unexpectedly", stackTraceOf(error));
    else record.violation ??= error;
  } finally {
    guard.remove();
    restoreStacks();
  }
  record.trace.add(programs.conflictResolverChecker.nextRandom);
  const { events, network } = record.world;
  return {
    events,
    hash: record.trace.value,
    coveragePoints: record.coveragePoints,
    injected: record.injectedFaults,
    faultEffectCounts: { ...network.effects },
    ...(record.violation === undefined ? {} : { violation: record.violation }),
  };
}

async function runPlan(record: SimulationRecord, programs: SimulatedApplications): Promise<void> {
  const { plan, world } = record;
  const operations = new OperationRunner(record, programs);
  const faults = new FaultInjector(record, programs);
  for (let nodeIndex = 0; nodeIndex < plan.nodes; nodeIndex += 1) programs.start(nodeIndex);
  for (const operation of plan.operations) world.clock.after(operation.atMs, () => operations.run(operation));
  for (const fault of plan.faults) world.clock.after(fault.atMs, () => faults.injectFault(fault));
  await world.runFor(plan.restAtMs);
  faults.endAll();
  await world.runFor(FULL_NODE_QUIESCENCE_WAIT_MS + NETWORK_HOPS_PER_RESYNC * record.networkDelayMs);
  await record.traffic?.checkIdleClusterTraffic();
  for (const program of programs.allPrograms) programs.pubSubChecker.broadcastToRevealMissedMessages(program);
  await checkOutboundQueues(record, programs);
  checkQuiescentState(record, programs);
  programs.promiseTracker.checkAtEndOfRun();
  programs.deliveryChecker.checkAtEndOfRun();
  programs.callTimeoutChecker.checkAtEndOfRun();
  programs.pubSubChecker.checkAtEndOfRun(programs.allPrograms);
  operations.checkAtEndOfRun();
  record.throwIfFailed();
  for (const member of world.present) void programs.stop(member);
  await world.runFor(STOP_DEADLINE_MS + record.networkDelayMs);
  checkNoLeaksAfterStop(record);
  programs.promiseTracker.checkAtEndOfRun();
  record.throwIfFailed();
}

/** Checks that each node's outbound queue empties between heartbeats, once the bus has confirmed its frames. */
async function checkOutboundQueues(record: SimulationRecord, programs: SimulatedApplications): Promise<void> {
  const waiting = new Set(programs.allPrograms);
  for (let poll = 0; poll < OUTBOUND_QUEUE_POLL_COUNT; poll += 1) {
    await record.world.runFor(FINAL_BROADCAST_DELIVERY_WAIT_MS / OUTBOUND_QUEUE_POLL_COUNT);
    for (const program of waiting)
      if (program.node.stats().outbound.queuedBytes === 0) waiting.delete(program);
  }
  for (const { node } of waiting) {
    const { queuedBytes } = node.stats().outbound;
    record.fail("the outbound queue empties", `${queuedBytes} bytes on ${node.id}`);
  }
}
