import type { NodeId } from "../../../../src/kernel/ids.ts";
import type { ClusterMessage } from "../../../../src/machine/protocol.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { INVARIANT_WAITS_FOR_ARBITER } from "../../liveness/invariants.ts";
import { LOCK_REQUEST_TIMEOUT_MS, type SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** With clock drift, a timeout on the fastest clock expires after this fraction of its nominal time. */
const MIN_ELAPSED_FRACTION_OF_TIMEOUT = 0.9;

type LockRequestMessage = Extract<ClusterMessage, { kind: "claim" }>;

/** A claim for a name that was withdrawn from its arbiters. */
interface CancelledLockRequest {
  readonly lockServerId: NodeId;
  /** When the claim was first sent to the arbiter `from`. */
  readonly sentAtMs: number;
  lockServerCount: number;
}

/** A node sends claims only to arbiters that are up, and does not skip an arbiter before its timeout. */
export class LockRequestTimeoutChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  /** When each claim was first sent to each arbiter, keyed by claim number and arbiter. */
  readonly #requestSendTimesMs = new Map<SimulatedNode, Map<string, number>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    /** The claims withdrawn in this step, keyed by name. */
    let withdrawn: Map<string, CancelledLockRequest> | undefined;
    for (const effect of effects) {
      if (effect.kind !== "send") continue;
      const { message, to } = effect;
      if (message.kind === "claim") {
        this.#recordLockRequest(node, to, message.claim);
        // When an arbiter goes down, the claims sent to it restart without waiting for a timeout.
        if (!effects.some(isNodeDownEvent))
          this.#checkNotCancelledEarly(node, to, message, withdrawn?.get(message.name));
      } else if (message.kind === "claimReleased" && input.kind === "tick") {
        withdrawn ??= new Map();
        const known = withdrawn.get(message.name);
        const sentAtMs = this.#requestSendTimesMs.get(node)?.get(`${message.claim} ${to}`);
        if (known !== undefined) known.lockServerCount += 1;
        else if (sentAtMs !== undefined && !effects.some(isLockRefusal))
          withdrawn.set(message.name, { lockServerId: to, sentAtMs, lockServerCount: 1 });
      }
    }
  }

  #recordLockRequest(node: SimulatedNode, to: NodeId, claim: number): void {
    const sentAt = this.#requestSendTimesMs.get(node) ?? new Map<string, number>();
    this.#requestSendTimesMs.set(node, sentAt);
    const key = `${claim} ${to}`;
    if (!sentAt.has(key)) sentAt.set(key, this.#cluster.nowMs);
  }

  /** An idle node waits for an arbiter that has announced its jobs. Other faults may block that arbiter's queue. */
  #checkBusyArbiter(node: SimulatedNode, name: string, { lockServerId }: CancelledLockRequest): void {
    const { faultPeriods, plan } = this.#cluster;
    const onlyOthersAreBusy = faultPeriods.every(
      ({ affectedNodeIndexes, kind }) => kind === "busy" && affectedNodeIndexes?.[0] !== node.nodeIndex,
    );
    if (plan.isOnlySlow !== true || !onlyOthersAreBusy || node.stateMachine.jobMsOf(lockServerId) === 0)
      return;
    this.#cluster.throwInvariantViolation(
      INVARIANT_WAITS_FOR_ARBITER,
      `${name}: ${lockServerId} by ${node.id}`,
    );
  }

  #checkNotCancelledEarly(
    node: SimulatedNode,
    to: NodeId,
    { name }: LockRequestMessage,
    withdrawn: CancelledLockRequest | undefined,
  ): void {
    if (!node.stateMachine.isUp(to))
      this.#cluster.throwInvariantViolation(
        "claims go only to arbiters that are up",
        `${name}: ${to}, by ${node.id}`,
      );
    // While an arbiter joins or leaves, a claim goes to several, and is withdrawn from all if one refuses.
    if (withdrawn === undefined || withdrawn.lockServerCount > 1 || withdrawn.lockServerId === to) return;
    this.#checkBusyArbiter(node, name, withdrawn);
    const waitedMs = this.#cluster.nowMs - withdrawn.sentAtMs;
    if (waitedMs < LOCK_REQUEST_TIMEOUT_MS * MIN_ELAPSED_FRACTION_OF_TIMEOUT)
      this.#cluster.throwInvariantViolation(
        "no arbiter is skipped before its timeout",
        `${name}: ${withdrawn.lockServerId} by ${node.id}, after ${waitedMs.toFixed(1)} ms`,
      );
  }
}

function isNodeDownEvent(effect: NodeEffect): boolean {
  return effect.kind === "nodeEvent" && effect.event.kind === "down";
}

/** A claim for a name whose holder hangs ends in a tick. The next claim for that name then belongs to another command. */
function isLockRefusal(effect: NodeEffect): boolean {
  if (effect.kind === "answer") return effect.answer.kind === "error";
  return (
    effect.kind === "send" && effect.message.kind === "response" && effect.message.outcome.kind === "taken"
  );
}
