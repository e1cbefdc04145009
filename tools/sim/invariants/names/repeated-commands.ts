import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** A node that answers a resent command differently has run it again. */
export class RepeatedCommandChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #answerByRequest = new Map<string, string>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "send" || effect.message.kind !== "response") continue;
      const { outcome, request, scope } = effect.message;
      // This is also the answer of a node that no longer knows the result.
      if (outcome.kind === "nodeDown") continue;
      const key = `request ${request} of ${effect.to} to ${node.id} in scope "${scope}"`;
      const answer = JSON.stringify(outcome);
      const first = this.#answerByRequest.get(key) ?? answer;
      this.#answerByRequest.set(key, first);
      if (answer !== first)
        this.#cluster.throwInvariantViolation(
          "a command on a name runs at most once",
          `${key} got ${first}, and then ${answer}`,
        );
    }
  }
}
