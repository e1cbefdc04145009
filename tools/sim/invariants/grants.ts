import type { Invariant } from "../invariant.ts";
import type { World } from "../machine/world.ts";
import { isLosslessPlan } from "../plan-predicates.ts";

/**
 * Times after the last operation: by the first all requests are answered, and by the second all follow-up messages have
 * arrived.
 */
const ANSWER_DEADLINE_MS = 100;
const DELIVERY_DEADLINE_MS = 1_100;

/** When no messages are lost, arbiters drop the state of finished claims promptly, without needing a timeout. */
export class ArbitersReleaseGrants implements Invariant {
  readonly #world: World;
  #failure: string | undefined;

  constructor(world: World) {
    this.#world = world;
    if (isLosslessPlan(world.plan))
      world.clock.after(world.plan.restAtMs + ANSWER_DEADLINE_MS, () => this.#scheduleCheck());
  }

  atQuiescence(): void {
    if (this.#failure !== undefined) this.#world.fail("arbiters drop finished grants", this.#failure);
  }

  #scheduleCheck(): void {
    const allNodes = this.#world.present;
    const isAnswered = allNodes.every((node) =>
      [...node.requests.values()].every(({ answer }) => answer !== undefined),
    );
    if (isAnswered)
      this.#world.clock.after(DELIVERY_DEADLINE_MS - ANSWER_DEADLINE_MS, () => this.#checkNoGrants());
  }

  #checkNoGrants(): void {
    for (const node of this.#world.present) {
      const { counters } = node;
      const left = (counters["tables.dockets"] ?? 0) + (counters["tables.claims"] ?? 0);
      if (left > 0) this.#failure ??= `${left} on ${node.id}`;
    }
  }
}
