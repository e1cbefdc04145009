import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

interface NameConflictLoser {
  readonly node: SimulatedNode;
  readonly name: string;
  readonly pid: string;
}

/** A process that loses its name in a clash is terminated or notified, unless the verdict says not to notify. */
export class ConflictLoserChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #unnotifiedLosers = new Map<string, NameConflictLoser>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "nameEvent") this.#onNameRegistryEvent(node, effect.event);
    }
    for (const effect of effects) {
      if (effect.kind === "notify" && "name" in effect.notice)
        this.#unnotifiedLosers.delete(`${effect.notice.name} ${effect.pid}`);
      else if (effect.kind === "exit") this.#removeUnnotifiedLoser(effect.pid);
    }
  }

  checkAtEndOfRun(): void {
    const { resolver } = this.#cluster.plan;
    if (resolver === "none" || resolver === "moody") return;
    for (const { node, name, pid } of this.#unnotifiedLosers.values()) {
      const runs = [...node.exitReasonByPid].some(([one, end]) => one === pid && end === undefined);
      // The registration may have been rolled back before the clash was resolved.
      const wasCancelled = this.#cluster.allSubmittedRequests.some(
        ({ stateMachineInput, response }) =>
          stateMachineInput.kind === "register" &&
          stateMachineInput.name === name &&
          stateMachineInput.pid === pid &&
          (response === "cancelled" || response?.kind !== "registration"),
      );
      // The name may also have been released, or taken over by a process that has since exited.
      const mayBeReleased = this.#cluster.allSubmittedRequests.some(
        ({ stateMachineInput }) =>
          "name" in stateMachineInput &&
          stateMachineInput.name === name &&
          (stateMachineInput.kind !== "register" || stateMachineInput.takeover),
      );
      if (node.isAlive && runs && !wasCancelled && !mayBeReleased)
        this.#cluster.throwInvariantViolation("a clash loser is notified", `${pid} has lost ${name}`);
    }
  }

  #onNameRegistryEvent(
    node: SimulatedNode,
    event: Extract<NodeEffect, { kind: "nameEvent" }>["event"],
  ): void {
    if (event.kind !== "registered" && event.kind !== "updated" && event.kind !== "unregistered") return;
    const { name, pid } = event.registration;
    if (event.registration.node !== node.id) return;
    if (event.kind !== "unregistered") this.#unnotifiedLosers.delete(`${name} ${pid}`);
    else if (event.reason.kind === "nameClash")
      this.#unnotifiedLosers.set(`${name} ${pid}`, { node, name, pid });
  }

  #removeUnnotifiedLoser(pid: string): void {
    for (const [key, loser] of this.#unnotifiedLosers)
      if (loser.pid === pid) this.#unnotifiedLosers.delete(key);
  }
}
