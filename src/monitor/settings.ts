import { BEAT_MS_PER_NODE } from "./limits.ts";

/** The `failureDetection` settings that decide which nodes are alive. All in milliseconds. */
export interface DetectionTimes {
  /** Interval between a node's heartbeats. Large clusters use a longer one: see `beatIntervalMs`. */
  readonly heartbeatMs: number;
  /** A peer that is silent for this long is suspected and asked to respond. Scales with the heartbeat interval in large clusters. */
  readonly suspectAfterMs: number;
  /** A peer that is silent for this long is declared down. Scales with the heartbeat interval in large clusters. */
  readonly deadAfterMs: number;
  /** Interval between probes of a peer's bus connection. */
  readonly probeEveryMs: number;
  /** How long a disconnected peer has to reconnect before it is declared down. */
  readonly disconnectGraceMs: number;
  /** Replaces `disconnectGraceMs` when the bus itself seems to have failed. */
  readonly busGraceMs: number;
  /** How long a starting node listens for peers before it concludes that it is alone. */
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
