import type { NameEvent } from "../../../../src/global/types.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { Contender } from "../../../../src/resolve/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** A resolver that can take longer than this may time out. */
const MIN_RESOLVER_TIMEOUT_MS = 4_000;

/** Clash events report the resolver's verdict. If the resolver failed, the oldest contender keeps the name. */
export class ConflictWinnerChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects)
      if (effect.kind === "nameEvent" && effect.event.kind === "clash")
        this.#checkWinnerMatchesResolverChoice(node, effect.event);
  }

  #checkWinnerMatchesResolverChoice(
    node: SimulatedNode,
    { contenders, name, verdict }: Extract<NameEvent, { kind: "clash" }>,
  ): void {
    const world = this.#cluster;
    const shown = nameConflictKeyOf(contenders);
    const mayBeLate = world.plan.resolverMs[1] > MIN_RESOLVER_TIMEOUT_MS;
    const allowed = new Set<Pid | "none" | undefined>();
    for (const { nameConflict, winningPid } of world.conflictResolverCalls) {
      if (nameConflict.name !== name || nameConflictKeyOf(nameConflict.contenders) !== shown) continue;
      if (winningPid !== undefined) allowed.add(winningPid);
      if (winningPid === undefined || mayBeLate) allowed.add(nameConflict.contenders[0]?.pid);
      if (winningPid === undefined) world.recordCoverage("the oldest contender wins after a resolver fails");
    }
    if (!allowed.has(verdict.keep))
      world.throwInvariantViolation(
        "a verdict is applied",
        `${name} on ${node.id}: ${verdict.keep}, not ${[...allowed].join(" or ")}`,
      );
  }
}

function nameConflictKeyOf(contenders: readonly Contender[]): string {
  return contenders.map(({ pid, registeredAt }) => `${pid} ${registeredAt}`).join();
}
