import type { Pid } from "../../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** A process whose name is taken over is notified in the same step in which it loses the name. */
export class NameTakeoverChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = planLosesNoMessages(world.plan);
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "nameEvent" || effect.event.kind !== "unregistered") continue;
      const { registration, reason } = effect.event;
      const { name, pid } = registration;
      if (registration.node !== node.id || !node.isProcessRunning(pid)) continue;
      const mustBeNotified =
        reason.kind === "takenOver"
          ? this.#isNetworkLossless && reason.by !== pid && this.#isNameHeldByProcess(node, name, reason.by)
          : reason.kind === "released" && input.kind === "frame" && !this.#wasUnregisteredOrCancelled(name);
      const isNotified = effects.some(
        (other) =>
          other.kind === "notify" &&
          other.pid === pid &&
          "name" in other.notice &&
          other.notice.name === name,
      );
      if (mustBeNotified && !isNotified)
        this.#cluster.throwInvariantViolation(
          "a former holder is notified of a takeover",
          `${name} of ${pid}: ${reason.kind}`,
        );
    }
  }

  /**
   * After a partition heals, the new holder may have exited or released the name before the former holder learns of the
   * takeover.
   */
  #isNameHeldByProcess(node: SimulatedNode, name: string, pid: Pid): boolean {
    return node.stateMachine.names(DEFAULT_SCOPE)?.whereis(name)?.pid === pid;
  }

  /** True if a caller unregistered the name, or a registration of it failed or was cancelled. */
  #wasUnregisteredOrCancelled(name: string): boolean {
    return this.#cluster.allNodesEverStarted
      .flatMap((one) => [...one.requests.values()])
      .some(
        ({ node, stateMachineInput, response }) =>
          "name" in stateMachineInput &&
          stateMachineInput.name === name &&
          (stateMachineInput.kind === "unregister" ||
            (stateMachineInput.kind === "register" &&
              (!node.isAlive || response === "cancelled" || response?.kind === "error"))),
      );
  }
}
