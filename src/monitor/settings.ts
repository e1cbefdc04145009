import { BEAT_MS_PER_NODE } from "./limits.ts";

/** The `failureDetection` settings that decide which nodes are alive. All in milliseconds. */
export interface DetectionTimes {
  /** Interval between a node's heartbeats. Large clusters use a longer one: 10 ms per node. Default: 1,000. */
  readonly heartbeatMs: number;
  /**
   * A peer that is silent for this long is suspected and asked to respond. Scales with the heartbeat interval in large
   * clusters. At least twice `heartbeatMs`. Default: 3,000, or three times `heartbeatMs` if that is longer.
   */
  readonly suspectAfterMs: number;
  /**
   * A peer that is silent for this long is declared down. Scales with the heartbeat interval in large clusters. Must exceed
   * `suspectAfterMs`. Default: 8,000, or 8/3 of `suspectAfterMs` if that is longer.
   */
  readonly deadAfterMs: number;
  /** Interval between probes of a peer's bus connection. Default: 100. */
  readonly probeEveryMs: number;
  /**
   * How long a disconnected peer has to reconnect before it is declared down. Default: 750. While another NATS client subscribes
   * to `rc.>`, a killed node is noticed only after `deadAfterMs`, and its name stays taken until then.
   */
  readonly disconnectGraceMs: number;
  /** Replaces `disconnectGraceMs` when the bus itself seems to have failed. Default: 10,000. */
  readonly busGraceMs: number;
  /** How long a starting node listens for peers before it concludes that it is alone. Default: 300. */
  readonly discoveryMs: number;
}

export const DEFAULT_TIMES: DetectionTimes = {
  heartbeatMs: 1_000,
  suspectAfterMs: 3_000,
  deadAfterMs: 8_000,
  probeEveryMs: 100,
  disconnectGraceMs: 750,
  busGraceMs: 10_000,
  discoveryMs: 300,
};

/** Returns the heartbeat interval. It grows with the cluster, so that a node receives at most 100 heartbeats a second. */
export function beatIntervalMs(times: DetectionTimes, nodes: number): number {
  return Math.max(times.heartbeatMs, nodes * BEAT_MS_PER_NODE);
}

/** Returns for how long a peer may be silent before it is declared down. It grows with the heartbeat interval. */
export function downAfterMs(times: DetectionTimes, nodes: number): number {
  return (times.deadAfterMs * beatIntervalMs(times, nodes)) / times.heartbeatMs;
}
