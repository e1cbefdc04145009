import type { NodeDownCause } from "../kernel/exit-reason.ts";
import { compareText } from "../kernel/ids.ts";
import { PROBE_SLACK_MS, PROBES_IN_BUS_FAULT, PROBES_UNTIL_CLEARED, RUMOURS_PER_EVIDENCE } from "./limits.ts";
import type { MembershipCounts } from "./membership-types.ts";
import type { Evidence, Peer } from "./peer.ts";
import type { DetectionTimes } from "./settings.ts";

export interface AccusationsPort {
  probe(peer: Peer): void;
  /** Broadcasts that the peer's bus connection seems to be gone. */
  spread(peer: Peer): void;
  /** Declares the peer down. A call to `remove` follows. */
  giveUp(peer: Peer, cause: NodeDownCause): void;
}

/**
 * Tracks peers whose bus connection seems to be gone. One "no responders" reply may be transient, so the peer is probed again at
 * once. A second counts as evidence and starts a grace period, in which the peer may reconnect. Any frame from the peer clears
 * the evidence.
 */
export class Accusations {
  readonly #times: DetectionTimes;
  readonly #counts: MembershipCounts;
  readonly #port: AccusationsPort;
  /** Peers with evidence of a lost connection, or whose name a new node has claimed. */
  readonly #accused = new Set<Peer>();
  /** Peers that disconnected within the last grace period and whose bus server may be at fault, even if they are back. */
  #vanished: { readonly peer: Peer; readonly atMs: number }[] = [];
  #serverId = "";
  /** When this node's last stall ended. Earlier probe results are older than the observed clock suggests. */
  #freshFromMs = 0;

  constructor(times: DetectionTimes, counts: MembershipCounts, port: AccusationsPort) {
    this.#times = times;
    this.#counts = counts;
    this.#port = port;
  }

  connected(serverId: string): void {
    this.#serverId = serverId;
    this.#vanished = [];
    for (const peer of [...this.#accused]) this.#acquit(peer);
  }

  stalled(nowMs: number): void {
    this.#freshFromMs = nowMs;
  }

  remove(peer: Peer): void {
    this.#accused.delete(peer);
  }

  heard(peer: Peer): void {
    peer.refusals = 0;
    if (peer.evidence !== undefined || peer.doubted) this.#acquit(peer);
  }

  /**
   * Handles a "no responders" reply to a probe of the peer.
   *
   * @param isMine true if this node is responsible for probing the peer, and so for informing the other nodes
   */
  refused(peer: Peer, isMine: boolean, nowMs: number, settledAtMs: number): void {
    peer.refusals += 1;
    const { evidence } = peer;
    if (evidence !== undefined) {
      evidence.refusedAtMs = nowMs;
      if (nowMs >= settledAtMs && this.#isProven(peer, evidence, nowMs))
        this.#port.giveUp(peer, "disconnected");
    } else if (peer.refusals === 1) {
      this.#probe(peer, nowMs);
    } else if (peer.doubted) {
      this.#port.giveUp(peer, "replaced");
    } else {
      this.#accuse(peer, false, isMine, nowMs);
    }
  }

  advised(peer: Peer, isMine: boolean, nowMs: number): void {
    if (peer.evidence === undefined) {
      this.#accuse(peer, true, isMine, nowMs);
    } else {
      peer.evidence.advised = true;
      peer.evidence.busFault = false;
    }
  }

  doubt(peer: Peer, nowMs: number): void {
    peer.doubted = true;
    this.#accused.add(peer);
    this.#probe(peer, nowMs);
  }

  /** Returns when the next probe or rumour about one of these peers is due. */
  probeMs(): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const peer of this.#accused) {
      nextMs = Math.min(nextMs, peer.probedAtMs + this.#probeEvery(peer));
      if (peer.evidence !== undefined && peer.evidence.rumoursLeft > 0)
        nextMs = Math.min(nextMs, peer.evidence.rumourAtMs);
    }
    return nextMs;
  }

  /** Returns when the next grace period ends. A peer whose grace has ended waits for the next "no responders", not for a timer. */
  judgeMs(): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const { evidence } of this.#accused) {
      if (evidence !== undefined && !evidence.overdue) nextMs = Math.min(nextMs, this.#graceEnd(evidence));
    }
    return nextMs;
  }

  /** Returns the time until which the peer must not be declared down, because the bus seems to be at fault. */
  busFaultEnd(peer: Peer): number {
    const { evidence } = peer;
    return evidence?.busFault === true ? this.#graceEnd(evidence) : Number.NEGATIVE_INFINITY;
  }

  probeDue(nowMs: number): void {
    if (this.#accused.size === 0) return;
    for (const peer of [...this.#accused]) {
      const everyMs = this.#probeEvery(peer);
      const { evidence } = peer;
      if (evidence !== undefined && nowMs > evidence.refusedAtMs + PROBES_UNTIL_CLEARED * everyMs) {
        // Probes are being delivered again, so the peer has reconnected but not been heard yet. Only the silence timeout applies
        // now.
        this.#acquit(peer);
        continue;
      }
      if (nowMs >= peer.probedAtMs + everyMs) this.#probe(peer, nowMs);
      if (evidence !== undefined && evidence.rumoursLeft > 0 && nowMs >= evidence.rumourAtMs) {
        this.#spread(peer, evidence, nowMs);
      }
    }
  }

  judgeDue(nowMs: number): void {
    if (this.#accused.size === 0) return;
    const gone: Peer[] = [];
    for (const peer of this.#accused) {
      const { evidence } = peer;
      if (evidence === undefined || nowMs < this.#graceEnd(evidence)) continue;
      evidence.overdue = true;
      if (this.#isProven(peer, evidence, nowMs)) gone.push(peer);
    }
    gone.sort((left, right) => compareText(left.id, right.id));
    for (const peer of gone) this.#port.giveUp(peer, "disconnected");
  }

  #isProven(peer: Peer, evidence: Evidence, nowMs: number): boolean {
    const oldestMs = nowMs - 2 * this.#probeEvery(peer) - PROBE_SLACK_MS;
    return nowMs >= this.#graceEnd(evidence) && evidence.refusedAtMs >= Math.max(oldestMs, this.#freshFromMs);
  }

  #graceEnd(evidence: Evidence): number {
    return evidence.sinceMs + (evidence.busFault ? this.#times.busGraceMs : this.#times.disconnectGraceMs);
  }

  #probeEvery(peer: Peer): number {
    const { probeEveryMs, busGraceMs } = this.#times;
    return peer.evidence?.busFault === true
      ? Math.max(probeEveryMs, busGraceMs / PROBES_IN_BUS_FAULT)
      : probeEveryMs;
  }

  #accuse(peer: Peer, advised: boolean, isMine: boolean, nowMs: number): void {
    const evidence: Evidence = {
      sinceMs: nowMs,
      refusedAtMs: nowMs,
      busFault: false,
      advised,
      overdue: false,
      rumoursLeft: isMine ? RUMOURS_PER_EVIDENCE : 0,
      rumourAtMs: nowMs,
    };
    peer.evidence = evidence;
    this.#counts.evidence += 1;
    this.#accused.add(peer);
    this.#blameBus(peer, nowMs);
    if (isMine) this.#spread(peer, evidence, nowMs);
    this.#probe(peer, nowMs);
  }

  /**
   * Treats several simultaneous disconnects as a bus fault: nodes rarely die together, but a server takes all its clients with
   * it. This excludes peers on this node's server, which is evidently alive, and peers whose disconnect an advisory reported.
   */
  #blameBus(peer: Peer, nowMs: number): void {
    if (this.#isExempt(peer)) return;
    const graceMs = this.#times.disconnectGraceMs;
    this.#vanished = this.#vanished.filter(
      (other) => other.atMs + graceMs >= nowMs && other.peer.id !== peer.id,
    );
    this.#vanished.push({ peer, atMs: nowMs });
    if (this.#vanished.length < 2) return;
    this.#counts.busFaults += 1;
    for (const { peer: other } of this.#vanished) {
      if (other.evidence !== undefined && !this.#isExempt(other)) other.evidence.busFault = true;
    }
  }

  #isExempt(peer: Peer): boolean {
    return peer.evidence?.advised === true || (peer.serverId !== "" && peer.serverId === this.#serverId);
  }

  #acquit(peer: Peer): void {
    peer.evidence = undefined;
    peer.doubted = false;
    peer.refusals = 0;
    this.#accused.delete(peer);
  }

  #probe(peer: Peer, nowMs: number): void {
    peer.probedAtMs = nowMs;
    this.#port.probe(peer);
  }

  #spread(peer: Peer, evidence: Evidence, nowMs: number): void {
    evidence.rumoursLeft -= 1;
    evidence.rumourAtMs = nowMs + this.#times.disconnectGraceMs / RUMOURS_PER_EVIDENCE;
    this.#port.spread(peer);
  }
}
