import type { NodeId } from "../../../src/kernel/ids.ts";
import type { ClusterMessage } from "../../../src/machine/protocol.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import { ARBITER_TIMEOUT_MS, type World } from "../machine/world.ts";

/** Clocks drift: on the fastest a time is over this much sooner. */
const FASTEST = 0.9;

type Claim = Extract<ClusterMessage, { kind: "claim" }>;

/** A claim that was taken back from the arbiters that were asked. */
interface TakenBack {
  readonly from: NodeId;
  /** When that one was first asked. */
  readonly askedAtMs: number;
  arbiters: number;
}

/** Whoever wants a name asks nodes that are up, and passes none of them over before its time. */
export class ArbitersGetFullTimeout implements Invariant {
  readonly #world: World;
  /** When each claim first went to an arbiter, by its number and that node. */
  readonly #askedAtMs = new Map<SimNode, Map<string, number>>();

  constructor(world: World) {
    this.#world = world;
  }

  stepped(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    /** By name. */
    let takenBack: Map<string, TakenBack> | undefined;
    for (const effect of effects) {
      if (effect.kind !== "send") continue;
      const { message, to } = effect;
      if (message.kind === "claim") {
        this.#note(node, to, message.claim);
        // With a node that goes, the claims that it was asked about begin anew.
        if (!effects.some(isDown)) this.#check(node, to, message, takenBack?.get(message.name));
      } else if (message.kind === "claimReleased" && input.kind === "tick") {
        takenBack ??= new Map();
        const known = takenBack.get(message.name);
        const askedAtMs = this.#askedAtMs.get(node)?.get(`${message.claim} ${to}`);
        if (known !== undefined) known.arbiters += 1;
        else if (askedAtMs !== undefined && !effects.some(isRefusal))
          takenBack.set(message.name, { from: to, askedAtMs, arbiters: 1 });
      }
    }
  }

  #note(node: SimNode, to: NodeId, claim: number): void {
    const asked = this.#askedAtMs.get(node) ?? new Map<string, number>();
    this.#askedAtMs.set(node, asked);
    const key = `${claim} ${to}`;
    if (!asked.has(key)) asked.set(key, this.#world.nowMs);
  }

  #check(node: SimNode, to: NodeId, { name }: Claim, takenBack: TakenBack | undefined): void {
    if (!node.machine.isUp(to)) this.#world.fail("a claim asks who is up", `${name}: ${to}, by ${node.id}`);
    // Several are asked while one of them joins or leaves, and given up together when one refuses.
    if (takenBack === undefined || takenBack.arbiters > 1 || takenBack.from === to) return;
    const waitedMs = this.#world.nowMs - takenBack.askedAtMs;
    if (waitedMs < ARBITER_TIMEOUT_MS * FASTEST)
      this.#world.fail(
        "no arbiter is passed over before its time",
        `${name}: ${takenBack.from} by ${node.id}, after ${waitedMs.toFixed(1)} ms`,
      );
  }
}

function isDown(effect: NodeEffect): boolean {
  return effect.kind === "nodeEvent" && effect.event.kind === "down";
}

/** A claim for a name whose holder hangs ends in a tick. The next claim for that name then belongs to another command. */
function isRefusal(effect: NodeEffect): boolean {
  if (effect.kind === "answer") return effect.answer.kind === "error";
  return (
    effect.kind === "send" && effect.message.kind === "response" && effect.message.outcome.kind === "taken"
  );
}
