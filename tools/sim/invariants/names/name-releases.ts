import type { NameEvent } from "../../../../src/global/types.ts";
import { nodeOfPid } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

type NameUnregisteredEvent = Extract<NameEvent, { kind: "unregistered" }>;

/**
 * A name is released only while a request for that is pending. Unregistering a name for one process never takes it from
 * another.
 */
export class SpuriousUnregisterChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = planLosesNoMessages(world.plan);
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    if (!this.#isNetworkLossless) return;
    for (const effect of effects) {
      if (effect.kind === "nameEvent" && effect.event.kind === "unregistered")
        this.#onNameUnregistered(node, effect.event);
    }
  }

  #onNameUnregistered(
    node: SimulatedNode,
    { registration: { name, pid }, reason }: NameUnregisteredEvent,
  ): void {
    if (reason.kind !== "released" || nodeOfPid(pid) !== node.id) return;
    // Do not use `world.requests`: a request may be executed before it is recorded there.
    const requests = this.#cluster.allNodesEverStarted
      .flatMap((one) => [...one.requests.values()])
      .filter(({ stateMachineInput }) => "name" in stateMachineInput && stateMachineInput.name === name);
    const wasRequested = requests.some(
      ({ stateMachineInput, response }) =>
        (stateMachineInput.kind === "unregister" &&
          (stateMachineInput.pid === undefined || stateMachineInput.pid === pid) &&
          (response === undefined || response === "cancelled")) ||
        // Cancelling a registration rolls it back, which releases the name.
        (stateMachineInput.kind === "register" && stateMachineInput.pid === pid && response === "cancelled"),
    );
    // If another node took the name over and released it, this node reports a release too, whichever process held it
    // here.
    const movedToOtherNode = requests.some(({ stateMachineInput }) => {
      if (stateMachineInput.kind === "transfer") return nodeOfPid(stateMachineInput.to) !== node.id;
      return (
        stateMachineInput.kind === "register" &&
        stateMachineInput.takeover &&
        nodeOfPid(stateMachineInput.pid) !== node.id
      );
    });
    if (wasRequested) this.#cluster.recordCoverage("a release has a pending request");
    else if (!movedToOtherNode)
      this.#cluster.throwInvariantViolation("a release matches a pending request", `${name} of ${pid}`);
  }
}
