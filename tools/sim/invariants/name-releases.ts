import type { NameEvent } from "../../../src/global/types.ts";
import { nodeOfPid } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { isLosslessPlan } from "../plan-predicates.ts";

type UnregisteredEvent = Extract<NameEvent, { kind: "unregistered" }>;

/**
 * A name is released only while a request for that is pending. Unregistering a name for one process never takes it from
 * another.
 */
export class UnrequestedNameReleaseChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = isLosslessPlan(world.plan);
  }

  afterUserVisibleEvent(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    if (!this.#isNetworkLossless) return;
    for (const effect of effects) {
      if (effect.kind === "nameEvent" && effect.event.kind === "unregistered")
        this.#onUnregistered(node, effect.event);
    }
  }

  #onUnregistered(node: SimNode, { registration: { name, pid }, reason }: UnregisteredEvent): void {
    if (reason.kind !== "released" || nodeOfPid(pid) !== node.id) return;
    // Do not use `world.requests`: a request may be executed before it is recorded there.
    const requests = this.#cluster.allNodes
      .flatMap((one) => [...one.requests.values()])
      .filter(({ command }) => "name" in command && command.name === name);
    const wasRequested = requests.some(
      ({ command, answer }) =>
        (command.kind === "unregister" &&
          (command.pid === undefined || command.pid === pid) &&
          (answer === undefined || answer === "cancelled")) ||
        // Cancelling a registration rolls it back, which releases the name.
        (command.kind === "register" && command.pid === pid && answer === "cancelled"),
    );
    // If another node took the name over and released it, this node reports a release too, whichever process held it
    // here.
    const movedToOtherNode = requests.some(({ command }) => {
      if (command.kind === "transfer") return nodeOfPid(command.to) !== node.id;
      return command.kind === "register" && command.takeover && nodeOfPid(command.pid) !== node.id;
    });
    if (wasRequested) this.#cluster.recordCoverage("a release has a pending request");
    else if (!movedToOtherNode)
      this.#cluster.failInvariant("a release matches a pending request", `${name} of ${pid}`);
  }
}
