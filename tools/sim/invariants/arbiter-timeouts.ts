import type { NodeId } from "../../../src/kernel/ids.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import { NAME_COORDINATOR_TIMEOUT_MS, type SimulatedCluster } from "../machine/world.ts";

/** With clock drift, a timeout on the fastest clock expires after this fraction of its nominal time. */
const MIN_TIMEOUT_FRACTION_UNDER_CLOCK_DRIFT = 0.9;

type NameLockRequestMessage = Extract<ClusterMessage, { kind: "claim" }>;

/** A claim for a name that was withdrawn from its arbiters. */
interface CancelledNameLockRequest {
  readonly from: NodeId;
  /** When the claim was first sent to the arbiter `from`. */
  readonly askedAtMs: number;
  arbiterCount: number;
}

/** A node sends claims only to arbiters that are up, and does not skip an arbiter before its timeout. */
export class NameCoordinatorTimeoutChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  /** When each claim was first sent to each arbiter, keyed by claim number and arbiter. */
  readonly #requestSendTimesMs = new Map<SimNode, Map<string, number>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    /** The claims withdrawn in this step, keyed by name. */
    let withdrawn: Map<string, CancelledNameLockRequest> | undefined;
    for (const effect of effects) {
      if (effect.kind !== "send") continue;
      const { message, to } = effect;
      if (message.kind === "claim") {
        this.#recordLockRequest(node, to, message.claim);
        // When an arbiter goes down, the claims sent to it restart without waiting for a timeout.
        if (!effects.some(isNodeDownEvent))
          this.#checkFullTimeoutElapsed(node, to, message, withdrawn?.get(message.name));
      } else if (message.kind === "claimReleased" && input.kind === "tick") {
        withdrawn ??= new Map();
        const known = withdrawn.get(message.name);
        const askedAtMs = this.#requestSendTimesMs.get(node)?.get(`${message.claim} ${to}`);
        if (known !== undefined) known.arbiterCount += 1;
        else if (askedAtMs !== undefined && !effects.some(isNameLockRefusal))
          withdrawn.set(message.name, { from: to, askedAtMs, arbiterCount: 1 });
      }
    }
  }

  #recordLockRequest(node: SimNode, to: NodeId, claim: number): void {
    const sentAt = this.#requestSendTimesMs.get(node) ?? new Map<string, number>();
    this.#requestSendTimesMs.set(node, sentAt);
    const key = `${claim} ${to}`;
    if (!sentAt.has(key)) sentAt.set(key, this.#cluster.nowMs);
  }

  #checkFullTimeoutElapsed(
    node: SimNode,
    to: NodeId,
    { name }: NameLockRequestMessage,
    withdrawn: CancelledNameLockRequest | undefined,
  ): void {
    if (!node.stateMachine.isUp(to))
      this.#cluster.failInvariant("claims go only to arbiters that are up", `${name}: ${to}, by ${node.id}`);
    // While an arbiter joins or leaves, a claim goes to several, and is withdrawn from all if one refuses.
    if (withdrawn === undefined || withdrawn.arbiterCount > 1 || withdrawn.from === to) return;
    const waitedMs = this.#cluster.nowMs - withdrawn.askedAtMs;
    if (waitedMs < NAME_COORDINATOR_TIMEOUT_MS * MIN_TIMEOUT_FRACTION_UNDER_CLOCK_DRIFT)
      this.#cluster.failInvariant(
        "no arbiter is skipped before its timeout",
        `${name}: ${withdrawn.from} by ${node.id}, after ${waitedMs.toFixed(1)} ms`,
      );
  }
}

function isNodeDownEvent(effect: NodeEffect): boolean {
  return effect.kind === "nodeEvent" && effect.event.kind === "down";
}

/** A claim for a name whose holder hangs ends in a tick. The next claim for that name then belongs to another command. */
function isNameLockRefusal(effect: NodeEffect): boolean {
  if (effect.kind === "answer") return effect.answer.kind === "error";
  return (
    effect.kind === "send" && effect.message.kind === "response" && effect.message.outcome.kind === "taken"
  );
}
