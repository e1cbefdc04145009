import type { Invariant } from "../invariant.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { isLosslessPlan } from "../plan-predicates.ts";

/**
 * Times after the last operation: by the first all requests are answered, and by the second all follow-up messages have
 * arrived.
 */
const NAME_COORDINATOR_REPLY_DEADLINE_MS = 100;
const NAME_LOCK_RELEASE_DEADLINE_MS = 1_100;

/** When no messages are lost, arbiters drop the state of finished claims promptly, without needing a timeout. */
export class NameLockLeakChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  #failureMessage: string | undefined;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    if (isLosslessPlan(world.plan))
      world.clock.after(world.plan.restAtMs + NAME_COORDINATOR_REPLY_DEADLINE_MS, () =>
        this.#scheduleLeakCheck(),
      );
  }

  checkAtEndOfRun(): void {
    if (this.#failureMessage !== undefined)
      this.#cluster.failInvariant("arbiters drop finished grants", this.#failureMessage);
  }

  #scheduleLeakCheck(): void {
    const allNodes = this.#cluster.runningNodes;
    const isAnswered = allNodes.every((node) =>
      [...node.requests.values()].every(({ answer }) => answer !== undefined),
    );
    if (isAnswered)
      this.#cluster.clock.after(NAME_LOCK_RELEASE_DEADLINE_MS - NAME_COORDINATOR_REPLY_DEADLINE_MS, () =>
        this.#checkNoLocksRemain(),
      );
  }

  #checkNoLocksRemain(): void {
    for (const node of this.#cluster.runningNodes) {
      const { counters } = node;
      const left = (counters["tables.dockets"] ?? 0) + (counters["tables.claims"] ?? 0);
      if (left > 0) this.#failureMessage ??= `${left} on ${node.id}`;
    }
  }
}
