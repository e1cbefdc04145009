import {
  type ContactHistory,
  INVARIANT_GAP_IS_REPORTED,
  INVARIANT_NOTHING_IS_LOST,
} from "../checking/contact-history.ts";
import {
  INVARIANT_AT_MOST_ONCE,
  INVARIANT_ENDS_SOON,
  INVARIANT_ONLY_LOST_CALLS_FAIL,
  INVARIANT_QUEUE_ARRIVES,
  INVARIANT_RESULT_IS_TRUE,
} from "./invariants.ts";
import { CALLS, type Disconnect, MESSAGES, type ReconnectTestPlan } from "./plan.ts";
import type { Operation } from "./simulation.ts";

/** After a reconnect, the nodes have met again within so many network delays. */
const HANDSHAKE_DELAYS = 12;
/** A node that reconnects waits up to 2 s for a missing peer before it sends its queue. */
const MAX_RECOVERY_MS = 2_800;
/** An object holds its reply until the state is saved. */
const MAX_SAVE_MS = 50;
/** Commands, reads and calls to objects are repeated after a backoff. */
export const MAX_RETRY_MS = 8_000;

/** Returns the invariant that an operation has broken by the end of the run, if any. */
export function brokenInvariantOf(
  operation: Operation,
  plan: ReconnectTestPlan,
  contacts: ContactHistory,
): string | undefined {
  const { atMs, effects, endedAtMs, error, receiver, sender, traffic } = operation;
  const { kind } = traffic;
  if (effects > 1 && kind !== "read") return INVARIANT_AT_MOST_ONCE;
  if (effects > 0 && error?.outcome === "none") return INVARIANT_RESULT_IS_TRUE;
  if (MESSAGES.some((each) => each === kind))
    return effects === 0 ? invariantBrokenByLoss(operation, plan, contacts) : undefined;
  if (endedAtMs === undefined || endedAtMs > deadlineOf(operation, plan)) return INVARIANT_ENDS_SOON;
  // `unregister` also returns if its node does not see the name.
  if (error === undefined) return effects > 0 || kind === "unregister" ? undefined : INVARIANT_RESULT_IS_TRUE;
  if (error.code === "NAME_TAKEN" && effects > 0) return INVARIANT_RESULT_IS_TRUE;
  if (!CALLS.some((each) => each === kind)) return undefined;
  if (!mayFail(operation, plan)) return INVARIANT_ONLY_LOST_CALLS_FAIL;
  return contacts.wasBrokenSince(sender, receiver, atMs) ? undefined : INVARIANT_NOTHING_IS_LOST;
}

function invariantBrokenByLoss(
  { atMs, receiver, sender, traffic }: Operation,
  plan: ReconnectTestPlan,
  contacts: ContactHistory,
): string | undefined {
  if (!mayBeLost(plan, traffic.node, traffic.to, atMs)) return INVARIANT_QUEUE_ARRIVES;
  // Broadcasts skip a returned node until its subscriptions have been loaded again.
  const reloadMs = traffic.kind === "broadcast" ? MAX_RECOVERY_MS : 0;
  if (!contacts.wasBrokenSince(sender, receiver, atMs - reloadMs)) return INVARIANT_NOTHING_IS_LOST;
  return contacts.lastGapAtMs(receiver, sender) < atMs ? INVARIANT_GAP_IS_REPORTED : undefined;
}

export function coveragePointOf(operation: Operation, { faults }: ReconnectTestPlan): string | undefined {
  const { atMs, effects, endedAtMs = 0, error, firstEffectAtMs = Infinity, traffic } = operation;
  const { kind, node } = traffic;
  if (kind === "call" && error?.code === "TIMEOUT")
    return `a call's ${effects > 0 ? "reply" : "request"} is lost`;
  if (error !== undefined || effects === 0) return undefined;
  for (const fault of faults.filter((each) => each.node === node)) {
    if (firstEffectAtMs <= fault.atMs && endedAtMs > endOf(fault))
      return `${kind} succeeds across a disconnect`;
    if (atMs > fault.atMs && endedAtMs < endOf(fault)) return `a queued ${kind} arrives`;
  }
  return undefined;
}

function mayFail(operation: Operation, plan: ReconnectTestPlan): boolean {
  const { atMs, endedAtMs = Infinity, error, repliedAtMs, traffic } = operation;
  const { kind, node, to } = traffic;
  const faults = plan.faults.filter((each) => each.atMs <= endedAtMs && atMs <= recoveredAtMs(plan, each));
  if (kind === "objectCallWithId") return false;
  // A read has three attempts.
  if (kind === "read") return faults.length >= 3;
  if (error?.code === "NODE_DOWN") return faults.some((each) => each.node === to);
  if (error?.code !== "TIMEOUT" || error.outcome !== "unknown") return false;
  if (repliedAtMs === undefined) return mayBeLost(plan, node, to, atMs);
  return (
    repliedAtMs <= endedAtMs &&
    mayBeLost(plan, to, node, repliedAtMs, kind === "objectCall" ? MAX_SAVE_MS : 0)
  );
}

/** Whether a message that was sent at this time could be on its way while either connection was down. */
function mayBeLost(plan: ReconnectTestPlan, from: number, to: number, sentAtMs: number, heldMs = 0): boolean {
  let leavesByMs = sentAtMs + heldMs;
  for (const fault of plan.faults) {
    if (sentAtMs > recoveredAtMs(plan, fault) || leavesByMs + plan.delayMs[1] < fault.atMs) continue;
    if (fault.node === to) return true;
    if (fault.node !== from) continue;
    if (sentAtMs <= fault.atMs + Math.min(fault.noticeMs, fault.forMs)) return true;
    leavesByMs = recoveredAtMs(plan, fault);
  }
  return false;
}

/** When the node exchanges messages again. Another disconnect can delay that. */
function recoveredAtMs({ delayMs, faults }: ReconnectTestPlan, fault: Disconnect): number {
  const handshakeMs = HANDSHAKE_DELAYS * delayMs[1];
  const isAlone = faults.every(
    (other) =>
      other === fault || other.atMs > endOf(fault) + handshakeMs || endOf(other) + handshakeMs < fault.atMs,
  );
  return endOf(fault) + (isAlone ? handshakeMs : MAX_RECOVERY_MS);
}

/** An operation must end once its work is done, and no connection has been down for a while. */
function deadlineOf({ atMs, repliedAtMs = atMs, traffic }: Operation, plan: ReconnectTestPlan): number {
  const allowedMs = traffic.kind === "call" ? HANDSHAKE_DELAYS * plan.delayMs[1] : MAX_RETRY_MS;
  let deadlineMs = repliedAtMs + allowedMs;
  for (const fault of plan.faults)
    if (fault.atMs <= deadlineMs) deadlineMs = Math.max(deadlineMs, recoveredAtMs(plan, fault) + allowedMs);
  return deadlineMs;
}

function endOf({ atMs, forMs }: Disconnect): number {
  return atMs + forMs;
}
