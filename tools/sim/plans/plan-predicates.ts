import { FAULTS_WITHOUT_MESSAGE_LOSS } from "./generate.ts";
import type { TestPlan } from "./plan.ts";
import { MAX_HARMLESS_OUTAGE_MS } from "./scenarios.ts";

/** True if the plan never partitions, pauses or crashes nodes, and loses no messages. Names never clash in such a plan. */
export function planLosesNoMessages(plan: TestPlan): boolean {
  // The invariants for lossless plans also expect quick replies.
  if (plan.network !== undefined) return false;
  const hasNewNodes = plan.faults.some(({ kind }) => kind === "restart");
  return plan.faults.every((fault, index) => {
    // Duplicate frames are dropped on arrival.
    if (fault.kind === "repeat") return true;
    // A lower frame size limit does not separate nodes.
    if (fault.kind === "narrow") return true;
    if (!FAULTS_WITHOUT_MESSAGE_LOSS.some((kind) => kind === fault.kind)) return false;
    // A new node that finds no peer within `discoveryMs` starts alone, as if it were partitioned.
    if (fault.kind === "clog") return fault.byMs <= (hasNewNodes ? 90 : 500);
    // Adding a node is harmless, but replacing one that may still be running is a crash.
    return fault.kind !== "restart" || isNodeDownWhenFaultOccurs(fault.node, index, plan);
  });
}

/**
 * True if no node ever acts without its peers: the plan is lossless, or only has brief losses on single links while no
 * node joins or leaves. Names never clash in such a plan.
 */
export function planHasNoPartitions(plan: TestPlan): boolean {
  if (planLosesNoMessages(plan)) return true;
  if (plan.isOnlySlow === true)
    return plan.faults.every(
      (fault) => fault.kind === "deaf" || (fault.kind === "busy" && !maySkipArbiter(fault, plan)),
    );
  // Nodes that start together on distant servers may find only their neighbours at first.
  if (plan.network !== undefined)
    return (
      plan.nodes === 1 &&
      plan.faults.every(
        (fault, index) => fault.kind === "restart" && isNodeDownWhenFaultOccurs(fault.node, index, plan),
      )
    );
  const others = plan.faults.filter(({ kind }) => kind !== "deaf");
  if (others.some(({ kind }) => kind === "restart" || kind === "depart")) return false;
  const lostMs = plan.faults.reduce((sum, fault) => sum + (fault.kind === "deaf" ? fault.forMs : 0), 0);
  return lostMs <= MAX_HARMLESS_OUTAGE_MS && planLosesNoMessages({ ...plan, faults: others });
}

/** Two longer jobs and a round trip can exceed `arbiterTimeoutMs`. */
const MAX_HARMLESS_FIRST_JOB_MS = 1_400;

/** Peers wait longer for a busy arbiter only once it has announced its jobs, which it does after the second. */
function maySkipArbiter({ atMs, jobMs }: { atMs: number; jobMs: number }, { operations }: TestPlan): boolean {
  return jobMs > MAX_HARMLESS_FIRST_JOB_MS && operations.some((each) => each.atMs < atMs + jobMs);
}

/** The longest time that a graceful shutdown takes, plus a margin. */
const MAX_SHUTDOWN_DURATION_MS = 1_100;

/** True if no node runs at `nodeIndex` when the fault at `index` occurs. */
function isNodeDownWhenFaultOccurs(nodeIndex: number, index: number, { faults, nodes }: TestPlan): boolean {
  for (let earlier = index - 1; earlier >= 0; earlier -= 1) {
    const fault = faults[earlier];
    if ((fault?.kind !== "restart" && fault?.kind !== "depart") || fault.node !== nodeIndex) continue;
    return fault.kind === "depart" && fault.atMs + MAX_SHUTDOWN_DURATION_MS <= (faults[index]?.atMs ?? 0);
  }
  return nodeIndex >= nodes;
}

export function longestLossMs({ faults }: TestPlan): number {
  return Math.max(0, ...faults.map((fault) => (fault.kind === "deaf" ? fault.forMs : 0)));
}
