import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";

interface NameConflictLoser {
  readonly node: SimNode;
  readonly name: string;
  readonly pid: string;
}

/** A process that loses its name in a clash is terminated or notified, unless the verdict says not to notify. */
export class ConflictLoserNotificationChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #unnotifiedLosers = new Map<string, NameConflictLoser>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterUserVisibleEvent(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "nameEvent") this.#onEvent(node, effect.event);
    }
    for (const effect of effects) {
      if (effect.kind === "notify" && "name" in effect.notice)
        this.#unnotifiedLosers.delete(`${effect.notice.name} ${effect.pid}`);
      else if (effect.kind === "exit") this.#forgetLoser(effect.pid);
    }
  }

  checkAtEndOfRun(): void {
    const { resolver } = this.#cluster.plan;
    if (resolver === "none" || resolver === "moody") return;
    for (const { node, name, pid } of this.#unnotifiedLosers.values()) {
      const runs = [...node.processes].some(([one, end]) => one === pid && end === undefined);
      // The registration may have been rolled back before the clash was resolved.
      const wasCancelled = this.#cluster.requests.some(
        ({ command, answer }) =>
          command.kind === "register" &&
          command.name === name &&
          command.pid === pid &&
          (answer === "cancelled" || answer?.kind !== "registration"),
      );
      // The name may also have been released, or taken over by a process that has since exited.
      const mayBeReleased = this.#cluster.requests.some(
        ({ command }) =>
          "name" in command && command.name === name && (command.kind !== "register" || command.takeover),
      );
      if (node.isAlive && runs && !wasCancelled && !mayBeReleased)
        this.#cluster.failInvariant("a clash loser is notified", `${pid} has lost ${name}`);
    }
  }

  #onEvent(node: SimNode, event: Extract<NodeEffect, { kind: "nameEvent" }>["event"]): void {
    if (event.kind !== "registered" && event.kind !== "updated" && event.kind !== "unregistered") return;
    const { name, pid } = event.registration;
    if (event.registration.node !== node.id) return;
    if (event.kind !== "unregistered") this.#unnotifiedLosers.delete(`${name} ${pid}`);
    else if (event.reason.kind === "nameClash")
      this.#unnotifiedLosers.set(`${name} ${pid}`, { node, name, pid });
  }

  #forgetLoser(pid: string): void {
    for (const [key, loser] of this.#unnotifiedLosers)
      if (loser.pid === pid) this.#unnotifiedLosers.delete(key);
  }
}
