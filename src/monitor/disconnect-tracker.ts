import type { NodeDownCause } from "../kernel/exit-reason.ts";
import { compareText } from "../kernel/ids.ts";
import {
  PROBE_SLACK_MS,
  PROBES_IN_BUS_FAULT,
  PROBES_UNTIL_CLEARED,
  REPORTS_PER_DISCONNECT,
} from "./limits.ts";
import type { MembershipCounts } from "./membership-types.ts";
import type { DisconnectEvidence, Peer } from "./peer.ts";
import type { DetectionTimes } from "./settings.ts";

export interface DisconnectTrackerPort {
  probe(peer: Peer): void;
  /** Broadcasts that the peer's bus connection seems to be gone. */
  broadcastDisconnect(peer: Peer): void;
  /** Declares the peer down. A call to `remove` follows. */
  declareDown(peer: Peer, cause: NodeDownCause): void;
}

/**
 * Tracks peers whose bus connection seems to be gone. One "no responders" reply may be transient, so the peer is probed again at
 * once. A second counts as evidence and starts a grace period, in which the peer may reconnect. Any frame from the peer clears
 * the evidence.
 */
export class DisconnectTracker {
  readonly #times: DetectionTimes;
  readonly #counts: MembershipCounts;
  readonly #port: DisconnectTrackerPort;
  /** Peers with evidence of a lost connection, or whose name a new node has claimed. */
  readonly #tracked = new Set<Peer>();
  /** Peers that disconnected within the last grace period and whose bus server may be at fault, even if they are back. */
  #recentDisconnects: { readonly peer: Peer; readonly atMs: number }[] = [];
  #serverId = "";
  /** When this node's last stall ended. Earlier probe results are older than the observed clock suggests. */
  #freshFromMs = 0;

  constructor(times: DetectionTimes, counts: MembershipCounts, port: DisconnectTrackerPort) {
    this.#times = times;
    this.#counts = counts;
    this.#port = port;
  }

  connected(serverId: string): void {
    this.#serverId = serverId;
    this.#recentDisconnects = [];
    for (const peer of [...this.#tracked]) this.#clear(peer);
  }

  stalled(nowMs: number): void {
    this.#freshFromMs = nowMs;
  }

  remove(peer: Peer): void {
    this.#tracked.delete(peer);
  }

  heard(peer: Peer): void {
    peer.failedProbes = 0;
    if (peer.evidence !== undefined || peer.maybeReplaced) this.#clear(peer);
  }

  /**
   * Handles a "no responders" reply to a probe of the peer.
   *
   * @param isResponsible true if this node is responsible for probing the peer, and so for informing the other nodes
   */
  noResponders(peer: Peer, isResponsible: boolean, nowMs: number, settledAtMs: number): void {
    peer.failedProbes += 1;
    const { evidence } = peer;
    if (evidence !== undefined) {
      evidence.probeFailedAtMs = nowMs;
      if (nowMs >= settledAtMs && this.#isDownConfirmed(peer, evidence, nowMs))
        this.#port.declareDown(peer, "disconnected");
    } else if (peer.failedProbes === 1) {
      this.#probe(peer, nowMs);
    } else if (peer.maybeReplaced) {
      this.#port.declareDown(peer, "replaced");
    } else {
      this.#recordDisconnect(peer, false, isResponsible, nowMs);
    }
  }

  advisory(peer: Peer, isResponsible: boolean, nowMs: number): void {
    if (peer.evidence === undefined) {
      this.#recordDisconnect(peer, true, isResponsible, nowMs);
    } else {
      peer.evidence.hasAdvisory = true;
      peer.evidence.busFault = false;
    }
  }

  markMaybeReplaced(peer: Peer, nowMs: number): void {
    peer.maybeReplaced = true;
    this.#tracked.add(peer);
    this.#probe(peer, nowMs);
  }

  /** Returns when the next probe or rumour about one of these peers is due. */
  nextProbeAtMs(): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const peer of this.#tracked) {
      nextMs = Math.min(nextMs, peer.probedAtMs + this.#probeEvery(peer));
      if (peer.evidence !== undefined && peer.evidence.rumoursLeft > 0)
        nextMs = Math.min(nextMs, peer.evidence.rumourAtMs);
    }
    return nextMs;
  }

  /** Returns when the next grace period ends. A peer whose grace has ended waits for the next "no responders", not for a timer. */
  nextGraceEndMs(): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { evidence } of this.#tracked) {
      if (evidence !== undefined && !evidence.graceExpired)
        nextMs = Math.min(nextMs, this.#graceEnd(evidence));
    }
    return nextMs;
  }

  /** Returns the time until which the peer must not be declared down, because the bus seems to be at fault. */
  busFaultEnd(peer: Peer): number {
    const { evidence } = peer;
    return evidence?.busFault === true ? this.#graceEnd(evidence) : Number.NEGATIVE_INFINITY;
  }

  probeDue(nowMs: number): void {
    if (this.#tracked.size === 0) return;
    for (const peer of [...this.#tracked]) {
      const everyMs = this.#probeEvery(peer);
      const { evidence } = peer;
      if (evidence !== undefined && nowMs > evidence.probeFailedAtMs + PROBES_UNTIL_CLEARED * everyMs) {
        // Probes are being delivered again, so the peer has reconnected but not been heard yet. Only the silence timeout applies
        // now.
        this.#clear(peer);
        continue;
      }
      if (nowMs >= peer.probedAtMs + everyMs) this.#probe(peer, nowMs);
      if (evidence !== undefined && evidence.rumoursLeft > 0 && nowMs >= evidence.rumourAtMs) {
        this.#broadcastDisconnect(peer, evidence, nowMs);
      }
    }
  }

  expireGracePeriods(nowMs: number): void {
    if (this.#tracked.size === 0) return;
    const gone: Peer[] = [];
    for (const peer of this.#tracked) {
      const { evidence } = peer;
      if (evidence === undefined || nowMs < this.#graceEnd(evidence)) continue;
      evidence.graceExpired = true;
      if (this.#isDownConfirmed(peer, evidence, nowMs)) gone.push(peer);
    }
    gone.sort((left, right) => compareText(left.id, right.id));
    for (const peer of gone) this.#port.declareDown(peer, "disconnected");
  }

  #isDownConfirmed(peer: Peer, evidence: DisconnectEvidence, nowMs: number): boolean {
    const oldestMs = nowMs - 2 * this.#probeEvery(peer) - PROBE_SLACK_MS;
    return (
      nowMs >= this.#graceEnd(evidence) && evidence.probeFailedAtMs >= Math.max(oldestMs, this.#freshFromMs)
    );
  }

  #graceEnd(evidence: DisconnectEvidence): number {
    return evidence.sinceMs + (evidence.busFault ? this.#times.busGraceMs : this.#times.disconnectGraceMs);
  }

  #probeEvery(peer: Peer): number {
    const { probeEveryMs, busGraceMs } = this.#times;
    return peer.evidence?.busFault === true
      ? Math.max(probeEveryMs, busGraceMs / PROBES_IN_BUS_FAULT)
      : probeEveryMs;
  }

  #recordDisconnect(peer: Peer, advised: boolean, isResponsible: boolean, nowMs: number): void {
    const evidence: DisconnectEvidence = {
      sinceMs: nowMs,
      probeFailedAtMs: nowMs,
      busFault: false,
      hasAdvisory: advised,
      graceExpired: false,
      rumoursLeft: isResponsible ? REPORTS_PER_DISCONNECT : 0,
      rumourAtMs: nowMs,
    };
    peer.evidence = evidence;
    this.#counts.evidence += 1;
    this.#tracked.add(peer);
    this.#detectBusFault(peer, nowMs);
    if (isResponsible) this.#broadcastDisconnect(peer, evidence, nowMs);
    this.#probe(peer, nowMs);
  }

  /**
   * Treats several simultaneous disconnects as a bus fault: nodes rarely die together, but a server takes all its clients with
   * it. This excludes peers on this node's server, which is evidently alive, and peers whose disconnect an advisory reported.
   */
  #detectBusFault(peer: Peer, nowMs: number): void {
    if (this.#isExempt(peer)) return;
    const graceMs = this.#times.disconnectGraceMs;
    this.#recentDisconnects = this.#recentDisconnects.filter(
      (other) => other.atMs + graceMs >= nowMs && other.peer.id !== peer.id,
    );
    this.#recentDisconnects.push({ peer, atMs: nowMs });
    if (this.#recentDisconnects.length < 2) return;
    this.#counts.busFaults += 1;
    for (const { peer: other } of this.#recentDisconnects) {
      if (other.evidence !== undefined && !this.#isExempt(other)) other.evidence.busFault = true;
    }
  }

  #isExempt(peer: Peer): boolean {
    return peer.evidence?.hasAdvisory === true || (peer.serverId !== "" && peer.serverId === this.#serverId);
  }

  #clear(peer: Peer): void {
    peer.evidence = undefined;
    peer.maybeReplaced = false;
    peer.failedProbes = 0;
    this.#tracked.delete(peer);
  }

  #probe(peer: Peer, nowMs: number): void {
    peer.probedAtMs = nowMs;
    this.#port.probe(peer);
  }

  #broadcastDisconnect(peer: Peer, evidence: DisconnectEvidence, nowMs: number): void {
    evidence.rumoursLeft -= 1;
    evidence.rumourAtMs = nowMs + this.#times.disconnectGraceMs / REPORTS_PER_DISCONNECT;
    this.#port.broadcastDisconnect(peer);
  }
}
