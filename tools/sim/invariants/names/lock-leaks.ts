import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";

/**
 * Times after the last operation: by the first all requests are answered, and by the second all follow-up messages have
 * arrived.
 */
const LOCK_REPLY_DEADLINE_MS = 100;
const LOCK_RELEASE_DEADLINE_MS = 1_100;

/** When no messages are lost, arbiters drop the state of finished claims promptly, without needing a timeout. */
export class LockLeakChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  #failureMessage: string | undefined;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    if (planLosesNoMessages(world.plan))
      world.clock.after(world.plan.restAtMs + LOCK_REPLY_DEADLINE_MS, () => this.#scheduleLeakCheck());
  }

  checkAtEndOfRun(): void {
    if (this.#failureMessage !== undefined)
      this.#cluster.throwInvariantViolation("arbiters drop finished grants", this.#failureMessage);
  }

  #scheduleLeakCheck(): void {
    const allNodes = this.#cluster.runningNodes;
    const isAnswered = allNodes.every((node) =>
      [...node.requests.values()].every(({ response }) => response !== undefined),
    );
    if (isAnswered)
      this.#cluster.clock.after(LOCK_RELEASE_DEADLINE_MS - LOCK_REPLY_DEADLINE_MS, () =>
        this.#checkNoLocksRemain(),
      );
  }

  #checkNoLocksRemain(): void {
    for (const node of this.#cluster.runningNodes) {
      // A node that is still loading must keep a grant until it has read the registration, however long its snapshot takes.
      if (!node.isReady) continue;
      const { metricCounters } = node;
      const left = (metricCounters["tables.dockets"] ?? 0) + (metricCounters["tables.claims"] ?? 0);
      if (left > 0) this.#failureMessage ??= `${left} on ${node.id}`;
    }
  }
}
