import type { Invariant } from "../invariant.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { isLosslessPlan } from "../plan-predicates.ts";
import { listUnfinishedWork } from "../unfinished-work.ts";

/** Counters of repairs that are needed only after message loss. */
const MESSAGE_LOSS_REPAIR_COUNTERS = ["tables.gaps", "tables.repairs", "monitors.repairs"] as const;

/** At quiescence, every request is answered and no work is unfinished. Without message loss, no repair has run. */
export class UnfinishedWorkChecker implements Invariant {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAtEndOfRun(): void {
    const world: SimulatedCluster = this.#cluster;
    for (const tracked of world.requests) {
      if (tracked.answer === undefined && tracked.node.isAlive)
        world.failInvariant(
          "every request is answered",
          `${JSON.stringify(tracked.command)} of ${tracked.node.id}`,
        );
    }
    const lossFree = isLosslessPlan(world.plan);
    for (const node of world.runningNodes) {
      const { counters } = node;
      const [left] = listUnfinishedWork(counters);
      if (left !== undefined) world.failInvariant("no work is left unfinished", `${left} on ${node.id}`);
      for (const counter of MESSAGE_LOSS_REPAIR_COUNTERS) {
        if ((counters[counter] ?? 0) === 0) continue;
        if (lossFree)
          world.failInvariant(
            "no repair runs without message loss",
            `${counter} is ${counters[counter]} on ${node.id}`,
          );
        world.recordCoverage(`repaired: ${counter}`);
      }
      if ((counters["tables.snapshots"] ?? 0) > 0) world.recordCoverage("a snapshot was taken");
    }
  }
}
