import { MAX_BEAT_RATIO, REFUTE_WAIT_MS, REPORTS_PER_DISCONNECT } from "./limits.ts";
import type { Peer } from "./peer.ts";
import type { Ring } from "./ring.ts";
import type { DetectionTimes } from "./settings.ts";

export interface NeighbourWatchPort {
  ping(peer: Peer): void;
  /** Broadcasts that the peer has not replied. The peer receives this too, and refutes it with a heartbeat. */
  broadcastSilence(peer: Peer, silentMs: number): void;
}

/**
 * Detects hangs in large clusters, where heartbeats are rarer than `heartbeatMs`. Each node pings its successor in the ring every
 * `heartbeatMs`, and reports it to all nodes if it does not reply. A peer that was pinged or reported has a `replyDeadline`, which
 * does not scale with the cluster. Each node still judges by its own silence.
 */
export class NeighbourWatch {
  readonly #times: DetectionTimes;
  readonly #ring: Ring;
  readonly #port: NeighbourWatchPort;
  #dueMs = 0;

  constructor(times: DetectionTimes, ring: Ring, port: NeighbourWatchPort) {
    this.#times = times;
    this.#ring = ring;
    this.#port = port;
  }

  /**
   * Pings the neighbours if that is due, and returns whether it was.
   * @param lagMs how long incoming frames are delayed behind other data
   */
  tick(beatMs: number, lagMs: number, nowMs: number): boolean {
    const { heartbeatMs, suspectAfterMs } = this.#times;
    if (beatMs <= heartbeatMs || nowMs < this.#dueMs) return false;
    this.#dueMs = nowMs + heartbeatMs;
    const overdue: Peer[] = [];
    let askedAtMs = Number.NEGATIVE_INFINITY;
    // The nodes of one machine are neighbours and hang together. So go on to the first peer heard since the successor was asked.
    const alive = this.#ring.successor((peer) => {
      // A peer that is configured to beat more slowly expects longer timeouts.
      if (peer.evidence !== undefined || peer.beatMs > MAX_BEAT_RATIO * beatMs) return false;
      const { replyDeadline } = peer;
      this.#ping(peer, nowMs);
      if (replyDeadline === undefined) return peer.heardAtMs > askedAtMs;
      const lastDueMs = replyDeadline.silentFromMs + heartbeatMs + lagMs;
      if (nowMs <= lastDueMs) return true;
      askedAtMs = Math.max(askedAtMs, Math.min(lastDueMs, nowMs - heartbeatMs));
      overdue.push(peer);
      return false;
    });
    // If no peer is heard, this node is probably the one that is cut off.
    if (alive === undefined) return true;
    for (const peer of overdue) {
      const silentMs = nowMs - lagMs - (peer.replyDeadline?.silentFromMs ?? nowMs);
      if (silentMs >= suspectAfterMs && silentMs < suspectAfterMs + REPORTS_PER_DISCONNECT * heartbeatMs)
        this.#port.broadcastSilence(peer, Math.floor(silentMs));
    }
    return true;
  }

  /** Handles another node's report that the peer has been silent for `silentMs`. */
  reported(peer: Peer, silentMs: number, nowMs: number): void {
    const { deadAfterMs, heartbeatMs, suspectAfterMs } = this.#times;
    // The peer's refutation can overtake the report. A true report is repeated.
    if (peer.replyDeadline !== undefined || nowMs < peer.heardAtMs + heartbeatMs + peer.roundTripMs) return;
    const believedMs = Math.min(silentMs, suspectAfterMs + heartbeatMs);
    const silentFromMs = Math.max(peer.heardAtMs, nowMs - believedMs);
    peer.replyDeadline = {
      silentFromMs,
      // This leaves two attempts, in case only this node has missed the refutation.
      askFromMs: silentFromMs + deadAfterMs - 2.5 * heartbeatMs - peer.roundTripMs,
      suspectFromMs: nowMs + REFUTE_WAIT_MS + peer.roundTripMs,
    };
  }

  #ping(peer: Peer, nowMs: number): void {
    // The reply stands for a heartbeat, so the silence counts from one interval before it is due.
    const silentFromMs = Math.max(peer.heardAtMs, nowMs + peer.roundTripMs - this.#times.heartbeatMs);
    peer.replyDeadline ??= { silentFromMs, suspectFromMs: nowMs, askFromMs: nowMs };
    this.#port.ping(peer);
  }
}
