import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** A clash resolver that was passed to `register` is dropped when its registration ends. */
export class ConflictResolverLeakChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #discardedResolverIdsByNode = new Map<SimulatedNode, Set<number>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "forgetResolver") continue;
      const forgotten = this.#discardedResolverIdsByNode.get(node) ?? new Set();
      this.#discardedResolverIdsByNode.set(node, forgotten.add(effect.resolver));
    }
  }

  checkAtEndOfRun(): void {
    const kept = new Set<string>();
    for (const { node, stateMachineInput } of this.#cluster.allSubmittedRequests) {
      if (stateMachineInput.kind !== "register" || stateMachineInput.resolver === 0 || !node.isAlive)
        continue;
      if (this.#discardedResolverIdsByNode.get(node)?.has(stateMachineInput.resolver) === true) continue;
      const key = `${stateMachineInput.name} on ${node.id}`;
      const isHeld =
        node.stateMachine.names(DEFAULT_SCOPE)?.whereis(stateMachineInput.name)?.node === node.id;
      if (!isHeld || kept.has(key))
        this.#cluster.throwInvariantViolation("a resolver is forgotten with its registration", key);
      kept.add(key);
    }
  }
}
