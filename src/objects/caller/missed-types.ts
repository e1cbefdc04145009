import { monotonicNow } from "../../kernel/clock.ts";
import { forgetOldest } from "../../kernel/forget-oldest.ts";
import type { Process } from "../../runtime/types.ts";
import type { Cluster } from "../cluster.ts";

/** Members of this group list the object types that their node has called but that no node hosts. */
export const MISSED_GROUP = "objects-missed";

const LOOK_MS = 1_000;
/** How long a type stays listed, and how many are listed. Both are bounded because type names may come from outside input. */
const KEPT_MS = 300_000;
const MOST = 16;

/** Publishes the types that this node called recently but that no node hosts, so that operators see the problem too. */
export class MissedTypes {
  readonly #cluster: Cluster;
  readonly #missedAtMs = new Map<string, number>();
  #process: Process | undefined;
  #told = "";
  #isLooking = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  add(type: string): void {
    this.#missedAtMs.delete(type);
    this.#missedAtMs.set(type, this.#nowMs);
    forgetOldest(this.#missedAtMs, MOST);
    this.#lookLater();
  }

  get #nowMs(): number {
    return monotonicNow(this.#cluster.clock);
  }

  #lookLater(): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.#cluster.clock.after(LOOK_MS, () => {
      this.#isLooking = false;
      this.#look();
    });
  }

  #look(): void {
    const oldestMs = this.#nowMs - KEPT_MS;
    for (const [type, atMs] of this.#missedAtMs) if (atMs < oldestMs) this.#missedAtMs.delete(type);
    try {
      this.#tell([...this.#missedAtMs.keys()].sort());
    } catch {
      // The node is shutting down, so there is nothing more to publish.
      return;
    }
    if (this.#missedAtMs.size > 0) this.#lookLater();
  }

  /** @throws BusClosedError */
  #tell(types: readonly string[]): void {
    const said = JSON.stringify(types);
    if (said === this.#told) return;
    this.#told = said;
    if (types.length === 0) {
      this.#process?.exit();
      this.#process = undefined;
    } else if (this.#process === undefined) {
      this.#process = this.#cluster.spawn(() => undefined, {});
      this.#cluster.join(MISSED_GROUP, this.#process, types);
    } else this.#cluster.update(MISSED_GROUP, this.#process, types);
  }
}
