import { monotonicNow } from "../../kernel/clock.ts";
import { forgetOldest } from "../../kernel/forget-oldest.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Cluster, HostView, NodeChange } from "../cluster.ts";
import { hostMetaOf } from "../host-meta.ts";

/** As many hosts as can own objects of a type. */
const KEPT = 1_024;
/** A host that is lost this soon after a reconnect may have left while this node was without the bus. */
const AFTER_RECONNECT_MS = 30_000;

/**
 * Notices that hosts which were lost come back, or the next nodes of their names: they may have been on the other side of a network
 * split, and have run the same objects there until they ended. So may a host that is new here, but has already owned shards.
 *
 * A lost host that never comes back looks like a crash. It is taken for a split if any other node returns from being down, or if this
 * node was without the bus.
 */
export class Absences {
  readonly #cluster: Cluster;
  #present: readonly HostView[] = [];
  /** By the names of their nodes. */
  readonly #lost = new Map<string, true>();
  readonly #down = new Map<NodeId, true>();
  /** When a host was last lost, unless the objects were reloaded since. */
  #lostAtMs: number | undefined;
  #reconnects: number;
  #reconnectedAtMs = Number.NEGATIVE_INFINITY;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#reconnects = cluster.reconnects();
  }

  /** @returns whether the node may come from the side of a lost host */
  noteNode({ kind, node }: NodeChange): boolean {
    if (kind === "down") {
      this.#down.set(node.id, true);
      forgetOldest(this.#down, KEPT);
      return false;
    }
    const isBack = this.#down.delete(node.id);
    return this.#lost.has(node.name) || (isBack && this.#lostAtMs !== undefined);
  }

  /** Whether this node has reconnected to the bus after it lost a host, or shortly before. */
  wasCutOff(): boolean {
    const reconnects = this.#cluster.reconnects();
    if (reconnects !== this.#reconnects) this.#reconnectedAtMs = this.#nowMs;
    this.#reconnects = reconnects;
    return this.#lostAtMs !== undefined && this.#reconnectedAtMs > this.#lostAtMs - AFTER_RECONNECT_MS;
  }

  noteReload(): void {
    this.#lostAtMs = undefined;
  }

  /** @returns whether one is here again */
  note(hosts: readonly HostView[]): boolean {
    const present = new Set(hosts.map(({ pid }) => pid));
    // Whoever leaves in good order does so before its node.
    for (const { name, node, pid } of this.#present) {
      if (present.has(pid) || this.#cluster.isUp(node)) continue;
      this.#lost.set(name, true);
      this.#lostAtMs = this.#nowMs;
    }
    forgetOldest(this.#lost, KEPT);
    const known = new Set(this.#present.map(({ pid }) => pid));
    this.#present = hosts;
    let isBack = hosts.some((host) => !known.has(host.pid) && hostMetaOf(host)?.hasServed === true);
    for (const { name } of hosts) if (this.#lost.delete(name)) isBack = true;
    return isBack;
  }

  get #nowMs(): number {
    return monotonicNow(this.#cluster.clock);
  }
}
