import type { NodeId } from "../kernel/ids.ts";

/** The maximum drift between two monotonic clocks, as a fraction of elapsed time. Clocks under NTP stay within half of this. */
const DRIFT = 0.001;

/** Normal jitter in message delays stays below this. */
const UNSURE_MS = 20;

interface Difference {
  readonly ms: number;
  /** When this minimum was observed. */
  readonly atMs: number;
}

/**
 * Estimates the delay of messages from other nodes without synchronised clocks. The local receive time minus the sender's
 * monotonic send time equals an unknown clock offset plus the transit time. The smallest difference seen is treated as a transit
 * time of zero, and any excess over it is the message's delay.
 *
 * So a delay is never overestimated while the peer's clock runs. If that clock stopped (the machine slept or was migrated), all
 * later messages appear late until `forget` is called for the node.
 */
export class PeerClocks {
  readonly #least = new Map<NodeId, Difference>();

  /**
   * Records a clock reading from a peer's message.
   *
   * @returns the message's delay in milliseconds. Undefined if that is not known yet: for the first reading, and for one that
   * reveals that all earlier ones were late, as when this node stalled soon after it met the peer
   */
  heard(node: NodeId, theirMs: number, nowMs: number): number | undefined {
    const differenceMs = nowMs - theirMs;
    const known = this.#least.get(node);
    const leastMs = known === undefined ? undefined : known.ms + (nowMs - known.atMs) * DRIFT;
    if (leastMs !== undefined && leastMs < differenceMs) return differenceMs - leastMs;
    this.#least.set(node, { ms: differenceMs, atMs: nowMs });
    return leastMs === undefined || leastMs - differenceMs > UNSURE_MS ? undefined : 0;
  }

  forget(node: NodeId): void {
    this.#least.delete(node);
  }
}
