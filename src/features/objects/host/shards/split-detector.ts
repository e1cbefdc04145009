import { evictOldest } from "../../../../kernel/collections/evict-oldest.ts";
import type { NodeId } from "../../../../kernel/ids.ts";
import { monotonicNow } from "../../../../kernel/time/clock.ts";
import type { NodeCore } from "../../../../node/core.ts";
import type { HostView, NodeChange } from "../../cluster.ts";

/** Limit on remembered hosts and nodes. Equal to the number of shards, as no more hosts can own objects of a type. */
const MAX_TRACKED = 1_024;
/** A host that is lost this soon after a reconnect may have left while this node was disconnected from the bus. */
const AFTER_RECONNECT_MS = 30_000;

/**
 * Detects that a network split may have healed. The sign is that a lost host returns, or a new node with its name appears: it may
 * have run the same objects on the other side. So may a host that is new to this node but has already owned shards.
 *
 * A lost host that never returns looks like a crash. That is treated as a split if any other node returns from being down, or if
 * this node was disconnected from the bus. So is a hang of this node, during which the others may have taken its objects.
 */
export class SplitDetector {
  readonly #core: NodeCore;
  #hosts: readonly HostView[] = [];
  /** Node names of the lost hosts. */
  readonly #lost = new Set<string>();
  readonly #down = new Set<NodeId>();
  /** When a host was last lost. Cleared when the objects are reloaded. */
  #lostAtMs: number | undefined;
  #reconnects: number;
  #reconnectedAtMs = Number.NEGATIVE_INFINITY;
  /** How often a node has gone down. */
  #downs = 0;
  /** The node's total stall time, and its `#nodeEvents`, at the last check for a hang. */
  #stalledMs: number;
  #nodeEventsSeen: number;
  /** Set from a hang until it is reported: the node's `#nodeEvents` before it. */
  #nodeEventsBeforeHang: number | undefined;

  constructor(core: NodeCore) {
    this.#core = core;
    this.#reconnects = core.counts.reconnects;
    this.#stalledMs = core.stalledMs();
    this.#nodeEventsSeen = this.#nodeEvents;
  }

  /** Records a node going up or down. @returns true if the node may come from a lost host's side of a split */
  recordNodeChange({ kind, node }: NodeChange): boolean {
    if (kind === "down") {
      this.#downs += 1;
      evictOldest(this.#down.add(node.id), MAX_TRACKED);
      return false;
    }
    const isBack = this.#down.delete(node.id);
    return this.#lost.has(node.name) || (isBack && this.#lostAtMs !== undefined);
  }

  /** True if this node reconnected to the bus after it lost a host, or shortly before. */
  wasCutOff(): boolean {
    const reconnects = this.#core.counts.reconnects;
    if (reconnects !== this.#reconnects) this.#reconnectedAtMs = monotonicNow(this.#core.clock);
    this.#reconnects = reconnects;
    return this.#lostAtMs !== undefined && this.#reconnectedAtMs > this.#lostAtMs - AFTER_RECONNECT_MS;
  }

  /**
   * True once after a stall that was long enough for others to declare this node down. It waits for a sign of another node,
   * or a lone host would restart an object whose `onStart` blocks that long for ever.
   */
  hasHung(): boolean {
    const { failureDetection, machine } = this.#core;
    const stalledMs = this.#core.stalledMs();
    if (stalledMs - this.#stalledMs >= failureDetection.deadAfterMs - failureDetection.heartbeatMs)
      this.#nodeEventsBeforeHang ??= this.#nodeEventsSeen;
    this.#stalledMs = stalledMs;
    this.#nodeEventsSeen = this.#nodeEvents;
    if (this.#nodeEventsBeforeHang === undefined) return false;
    if (this.#nodeEventsBeforeHang === this.#nodeEventsSeen && machine.nodes().length === 1) return false;
    this.#nodeEventsBeforeHang = undefined;
    return true;
  }

  /** Grows when a node goes down or a new one is heard, also one that has come and gone during a hang. */
  get #nodeEvents(): number {
    return this.#downs + this.#core.machine.challenges;
  }

  /** True if a host was lost and has not returned. It may still be running. */
  get missesHost(): boolean {
    return this.#lost.size > 0;
  }

  recordReload(): void {
    this.#lostAtMs = undefined;
  }

  /** Records the current hosts. @returns true if one of them may be returning from a split */
  recordHosts(hosts: readonly HostView[]): boolean {
    const present = new Set(hosts.map(({ pid }) => pid));
    // A host that shuts down cleanly leaves the group while its node is still up.
    for (const { name, node, pid } of this.#hosts) {
      if (present.has(pid) || this.#core.machine.isUp(node)) continue;
      this.#lost.add(name);
      this.#lostAtMs = monotonicNow(this.#core.clock);
    }
    evictOldest(this.#lost, MAX_TRACKED);
    const known = new Set(this.#hosts.map(({ pid }) => pid));
    this.#hosts = hosts;
    let isBack = hosts.some(({ meta, pid }) => !known.has(pid) && meta.hasServed);
    for (const { name } of hosts) if (this.#lost.delete(name)) isBack = true;
    return isBack;
  }
}
