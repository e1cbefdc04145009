import { evictOldest } from "../../../kernel/collections/evict-oldest.ts";
import { UNHOSTED_GROUP } from "../../../kernel/internal-symbols.ts";
import { monotonicNow } from "../../../kernel/time/clock.ts";
import type { Process } from "../../../runtime/types.ts";
import type { Cluster } from "../cluster.ts";

const REFRESH_MS = 1_000;
/** How long a type stays listed, and how many are listed. Both are bounded because type names may come from outside input. */
const RETENTION_MS = 300_000;
const MAX_TYPES = 16;

/** Publishes the types that this node called recently but that no node hosts, so that operators see the problem too. */
export class UnhostedTypes {
  readonly #cluster: Cluster;
  readonly #missedAtMs = new Map<string, number>();
  #process: Process | undefined;
  #published = "";
  #isScheduled = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  add(type: string): void {
    this.#missedAtMs.delete(type);
    this.#missedAtMs.set(type, monotonicNow(this.#cluster.core.clock));
    evictOldest(this.#missedAtMs, MAX_TYPES);
    this.#scheduleRefresh();
  }

  #scheduleRefresh(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#cluster.core.clock.after(REFRESH_MS, () => {
      this.#isScheduled = false;
      this.#refresh();
    });
  }

  #refresh(): void {
    const oldestMs = monotonicNow(this.#cluster.core.clock) - RETENTION_MS;
    for (const [type, atMs] of this.#missedAtMs) if (atMs < oldestMs) this.#missedAtMs.delete(type);
    try {
      this.#publish([...this.#missedAtMs.keys()].sort());
    } catch {
      // The node is shutting down, so there is nothing more to publish.
      return;
    }
    if (this.#missedAtMs.size > 0) this.#scheduleRefresh();
  }

  /** @throws BusClosedError */
  #publish(types: readonly string[]): void {
    const json = JSON.stringify(types);
    if (json === this.#published) return;
    this.#published = json;
    if (types.length === 0) {
      this.#process?.exit();
      this.#process = undefined;
    } else if (this.#process === undefined) {
      this.#process = this.#cluster.spawn(() => undefined, {});
      this.#cluster.members.join(UNHOSTED_GROUP, this.#process, types);
    } else this.#cluster.members.update(UNHOSTED_GROUP, this.#process, types);
  }
}
