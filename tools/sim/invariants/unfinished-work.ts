import type { InvariantChecker } from "../checking/invariant-checker.ts";
import { listUnfinishedWork } from "../checking/unfinished-work.ts";
import { planLosesNoMessages } from "../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";

/** Counters of repairs that are needed only after message loss. */
const METRICS_THAT_IMPLY_MESSAGE_LOSS = ["tables.gaps", "tables.repairs", "monitors.repairs"] as const;

/** At quiescence, every request is answered and no work is unfinished. Without message loss, no repair has run. */
export class UnfinishedWorkChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAtEndOfRun(): void {
    const world: SimulatedCluster = this.#cluster;
    for (const tracked of world.allSubmittedRequests) {
      if (tracked.response === undefined && tracked.node.isAlive)
        world.throwInvariantViolation(
          "every request is answered",
          `${JSON.stringify(tracked.stateMachineInput)} of ${tracked.node.id}`,
        );
    }
    const lossFree = planLosesNoMessages(world.plan);
    for (const node of world.runningNodes) {
      const { metricCounters } = node;
      const [left] = listUnfinishedWork(metricCounters);
      if (left !== undefined)
        world.throwInvariantViolation("no work is left unfinished", `${left} on ${node.id}`);
      for (const counter of METRICS_THAT_IMPLY_MESSAGE_LOSS) {
        if ((metricCounters[counter] ?? 0) === 0) continue;
        if (lossFree)
          world.throwInvariantViolation(
            "no repair runs without message loss",
            `${counter} is ${metricCounters[counter]} on ${node.id}`,
          );
        world.recordCoverage(`repaired: ${counter}`);
      }
      if ((metricCounters["tables.snapshots"] ?? 0) > 0) world.recordCoverage("a snapshot was taken");
    }
  }
}
