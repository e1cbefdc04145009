import type { NodeId } from "../../kernel/ids.ts";

/** The maximum drift between two monotonic clocks, as a fraction of elapsed time. Clocks under NTP stay within half of this. */
const MAX_DRIFT = 0.001;

/** Normal jitter in message delays stays below this. */
const JITTER_MS = 20;

interface ClockOffset {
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
  readonly #minOffsets = new Map<NodeId, ClockOffset>();

  /**
   * Records a clock reading from a peer's message.
   *
   * @returns the message's delay in milliseconds. Undefined if that is not known yet: for the first reading, and for one that
   * reveals that all earlier ones were late, as when this node stalled soon after it met the peer
   */
  observe(node: NodeId, theirMs: number, nowMs: number): number | undefined {
    const differenceMs = nowMs - theirMs;
    const known = this.#minOffsets.get(node);
    const minOffsetMs = known === undefined ? undefined : known.ms + (nowMs - known.atMs) * MAX_DRIFT;
    if (minOffsetMs !== undefined && minOffsetMs < differenceMs) return differenceMs - minOffsetMs;
    this.#minOffsets.set(node, { ms: differenceMs, atMs: nowMs });
    return minOffsetMs === undefined || minOffsetMs - differenceMs > JITTER_MS ? undefined : 0;
  }

  forget(node: NodeId): void {
    this.#minOffsets.delete(node);
  }
}
