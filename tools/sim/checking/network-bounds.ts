import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import type { PlannedOperation, TestPlan } from "../plans/plan.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";

/** Time bounds that invariants derive from a plan's network. All are 0 for a plan without a network. */

export type LinkFault = Extract<PlannedFault, { kind: "stall" | "break" }>;

/** An upper bound for the size of an operation without a payload, with all its protocol messages. */
const MAX_OPERATION_OVERHEAD_BYTES = 200;

/** What a node sends to a peer before it waits for the first acknowledgement. */
const FIRST_WINDOW_BYTES = 256 * 1024;

export function isLinkFault(fault: PlannedFault): fault is LinkFault {
  return fault.kind === "stall" || fault.kind === "break";
}

export function brokerIndexOfNode({ network }: TestPlan, nodeIndex: number): number {
  return nodeIndex % (network?.servers ?? 1);
}

/** The one-way delay of the longest link. */
export function maxLinkLatencyMs({ network }: TestPlan): number {
  return Math.max(0, ...(network?.links ?? []).map(({ delayMs }) => delayMs));
}

/**
 * The maximum delay that the network adds to a frame: the longest link, plus queues that hold all data of the plan at
 * once.
 */
export function maxNetworkDelayMs(plan: TestPlan): number {
  const { network, operations } = plan;
  if (network === undefined) return 0;
  const slowestLink = Math.min(
    ...network.links.map((link) => link.bytesPerSecond ?? Number.POSITIVE_INFINITY),
  );
  const secondsPerByte = 1 / slowestLink + 2 / (network.nodeBytesPerSecond ?? Number.POSITIVE_INFINITY);
  // Each node that starts fetches the tables.
  const copies = plan.nodes + plan.faults.filter(({ kind }) => kind === "restart").length;
  const bytes = operations.reduce((sum, operation) => sum + estimateBytesSentByOperation(operation), 0);
  return maxLinkLatencyMs(plan) + 1_000 * copies * bytes * secondsPerByte;
}

/** How long a message may wait for acknowledgements of earlier data. The window of flow control doubles with each round trip. */
export function maxFlowControlDelayMs(plan: TestPlan): number {
  const bytes = plan.operations.reduce((sum, operation) => sum + estimateBytesSentByOperation(operation), 0);
  return 2 * maxLinkLatencyMs(plan) * Math.floor(Math.log2(1 + bytes / FIRST_WINDOW_BYTES));
}

function estimateBytesSentByOperation(operation: PlannedOperation): number {
  if (operation.kind === "bulk") return MAX_OPERATION_OVERHEAD_BYTES + operation.bytes;
  if (operation.kind === "crowd") return MAX_OPERATION_OVERHEAD_BYTES * operation.groups;
  if (operation.kind === "throng")
    return operation.processes * (MAX_OPERATION_OVERHEAD_BYTES + operation.bytes);
  const times = "times" in operation ? operation.times : 1;
  return times * (MAX_OPERATION_OVERHEAD_BYTES + (operation.kind === "ask" ? operation.answerBytes : 0));
}

/** The longest fault of a link that must not take a node down. After it, a heartbeat still has to be sent and to arrive. */
export function maxSurvivableOutageMs(kind: LinkFault["kind"], plan: TestPlan): number {
  const { busGraceMs, deadAfterMs, heartbeatMs } = DEFAULT_TIMES;
  // A stall looks like silence, which may have begun with the heartbeat before it.
  const limitMs = kind === "break" ? busGraceMs : deadAfterMs - heartbeatMs;
  return limitMs - heartbeatMs / 2 - maxLinkLatencyMs(plan);
}

/** True if the fault is short enough, and far enough from other faults of links, that it must not take a node down. */
export function isSurvivableLinkFault(fault: LinkFault, plan: TestPlan): boolean {
  const recoveryMs = DEFAULT_TIMES.suspectAfterMs + 2 * maxLinkLatencyMs(plan);
  const isCloseInTime = (other: LinkFault): boolean =>
    other !== fault &&
    other.atMs < fault.atMs + fault.forMs + recoveryMs &&
    fault.atMs < other.atMs + other.forMs + recoveryMs;
  return (
    fault.forMs <= maxSurvivableOutageMs(fault.kind, plan) &&
    !plan.faults.filter(isLinkFault).some(isCloseInTime)
  );
}
