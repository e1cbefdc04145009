import type { NodeDownCause } from "../kernel/exit-reason.ts";
import type { NodeId } from "../kernel/ids.ts";
import { Accusations, type AccusationsPort } from "./accusations.ts";
import {
  LAG_HOLDS_MS,
  MAX_BEAT_MS,
  MAX_POSTPONED_MS,
  REFUSALS_PER_RUMOUR,
  RUMOURS_PER_EVIDENCE,
  SETTLE_MS,
} from "./limits.ts";
import type { MembershipCounts } from "./membership-types.ts";
import type { Peer } from "./peer.ts";
import { Ring } from "./ring.ts";
import { beatIntervalMs, type DetectionTimes } from "./settings.ts";

/** The actions that the detector can take. They are called synchronously, within the step. */
interface DetectorPort extends AccusationsPort {
  /** Asks a silent peer to show that it is alive. */
  ask(peer: Peer): void;
  suspect(peer: Peer): void;
  alive(peer: Peer): void;
}

/**
 * Failure detector with two methods. Missing heartbeats detect every kind of failure, but slowly. Probes detect a closed
 * connection within milliseconds, because the bus replies "no responders". Probes follow a ring, so each added node costs one
 * more probe. All times are on the observed clock.
 */
export class Detector {
  readonly #times: DetectionTimes;
  readonly #port: DetectorPort;
  readonly #counts: MembershipCounts;
  readonly #ring: Ring;
  readonly #accusations: Accusations;
  /** Number of this node's current bus connection. Increases with each reconnect. */
  #connection = 0;
  #connectedAtMs = 0;
  /** Number of peers heard on the current connection. */
  #heardNow = 0;
  #disconnectedAtMs: number | undefined;
  /** No peer is declared down before this time, so that frames that arrived during a stall are read first. */
  #settledAtMs = 0;
  /** The last time that the detector was allowed to declare peers down. */
  #judgedAtMs = 0;
  #probeRingAtMs = 0;
  /** The earliest time at which a peer's silence can require any action. */
  #silenceAtMs = Number.POSITIVE_INFINITY;
  /** How long incoming heartbeats are delayed behind other data. Assumed until `#lagEndsAtMs`. */
  #lagMs = 0;
  #lagEndsAtMs = 0;

  constructor(self: NodeId, times: DetectionTimes, counts: MembershipCounts, port: DetectorPort) {
    this.#times = times;
    this.#port = port;
    this.#counts = counts;
    this.#ring = new Ring(self);
    this.#accusations = new Accusations(times, counts, port);
  }

  get connection(): number {
    return this.#connection;
  }

  /** The live peers, sorted by id. */
  get peers(): readonly Peer[] {
    return this.#ring.peers;
  }

  /** This node's heartbeat interval, before jitter. */
  get beatMs(): number {
    return beatIntervalMs(this.#times, this.#ring.size + 1);
  }

  /** Returns when the next `tick` is due. */
  nextMs(): number {
    if (this.#disconnectedAtMs !== undefined) {
      const allDownAtMs = this.#disconnectedAtMs + this.#times.busGraceMs;
      return this.#ring.size === 0 ? Number.POSITIVE_INFINITY : Math.max(allDownAtMs, this.#settledAtMs);
    }
    const probeMs = this.#ring.size === 0 ? Number.POSITIVE_INFINITY : this.#probeRingAtMs;
    const judgeMs = Math.min(this.#silenceAtMs, this.#accusations.judgeMs());
    return Math.min(probeMs, this.#accusations.probeMs(), Math.max(judgeMs, this.#settledAtMs));
  }

  add(peer: Peer): void {
    if (this.#ring.size === 0) this.#probeRingAtMs = peer.heardAtMs;
    this.#ring.add(peer);
    this.#heardNow += 1;
    this.#silenceAtMs = Math.min(
      this.#silenceAtMs,
      peer.heardAtMs + this.#stretched(peer, this.#times.suspectAfterMs),
    );
  }

  remove(peer: Peer): void {
    this.#ring.remove(peer);
    if (peer.heardOn === this.#connection) this.#heardNow -= 1;
    this.#accusations.remove(peer);
    // A smaller cluster has a shorter heartbeat interval, so the silence deadlines must be recomputed.
    this.#silenceAtMs = Number.NEGATIVE_INFINITY;
  }

  heard(peer: Peer, nowMs: number): void {
    peer.heardAtMs = nowMs;
    if (peer.heardOn !== this.#connection) {
      peer.heardOn = this.#connection;
      this.#heardNow += 1;
    }
    this.#accusations.heard(peer);
    if (!peer.suspect) return;
    peer.suspect = false;
    this.#counts.refutations += 1;
    this.#port.alive(peer);
  }

  connected(serverId: string, nowMs: number): void {
    this.#connection += 1;
    this.#heardNow = 0;
    this.#connectedAtMs = nowMs;
    this.#disconnectedAtMs = undefined;
    this.#accusations.connected(serverId);
    this.#probeRingAtMs = nowMs;
    this.#silenceAtMs = Number.NEGATIVE_INFINITY;
  }

  disconnected(nowMs: number): void {
    this.#disconnectedAtMs ??= nowMs;
  }

  /** Called after this node stalled. Earlier probe results are stale, and newer frames have yet to be read. */
  stalled(nowMs: number): void {
    // Cap the postponement, or a node that stalls constantly would never declare a peer down.
    const latestMs = Math.max(nowMs, this.#judgedAtMs + MAX_POSTPONED_MS);
    this.#settledAtMs = Math.min(nowMs + SETTLE_MS, latestMs);
    this.#accusations.stalled(nowMs);
  }

  /** Excludes the last `lagMs` from silence, because heartbeats sent in that time may still be in flight. */
  lagging(lagMs: number, nowMs: number): void {
    // Whole milliseconds keep deadlines exact.
    const wholeMs = Math.ceil(lagMs);
    this.#silenceAtMs -= Math.max(0, this.#lagMs - wholeMs);
    this.#lagMs = wholeMs;
    this.#lagEndsAtMs = nowMs + LAG_HOLDS_MS;
  }

  noResponders(peer: Peer, nowMs: number): void {
    if (this.#disconnectedAtMs !== undefined) return;
    // Ignore the reply if the peer has not been heard on this connection: a restarted or newly chosen server may not know remote
    // subscriptions yet. The exceptions have independent proof: the node that took the peer's name found no responders either, or
    // a bus advisory reported the disconnect.
    if (peer.heardOn !== this.#connection && !peer.doubted && peer.evidence?.advised !== true) {
      this.#counts.refusalsIgnored += 1;
      peer.refusals += 1;
      if (this.#mayTellOthers(peer)) this.#port.spread(peer);
      return;
    }
    this.#accusations.refused(peer, this.#looksAfter(peer), nowMs, this.#settledAtMs);
  }

  advisory(peer: Peer, nowMs: number): void {
    if (this.#disconnectedAtMs === undefined) this.#accusations.advised(peer, this.#looksAfter(peer), nowMs);
  }

  /** Probes a peer that another node reported as disconnected. Only this node's own probes count as evidence. */
  rumoured(peer: Peer): void {
    if (this.#disconnectedAtMs === undefined && peer.evidence === undefined) this.#port.probe(peer);
  }

  /** Called when a new node has come up under the name of `peer`, after finding `peer` gone. */
  doubt(peer: Peer, nowMs: number): void {
    if (peer.suspect || peer.evidence !== undefined) this.#port.giveUp(peer, "replaced");
    else if (this.#disconnectedAtMs === undefined) this.#accusations.doubt(peer, nowMs);
  }

  tick(nowMs: number): void {
    if (this.#lagMs > 0 && nowMs >= this.#lagEndsAtMs) this.lagging(0, nowMs);
    const mayJudge = nowMs >= this.#settledAtMs;
    if (mayJudge) this.#judgedAtMs = nowMs;
    if (this.#disconnectedAtMs !== undefined) {
      if (mayJudge && nowMs >= this.#disconnectedAtMs + this.#times.busGraceMs) this.#giveUpAll();
      return;
    }
    if (this.#ring.size > 0 && nowMs >= this.#probeRingAtMs) {
      this.#probeRingAtMs = nowMs + this.#times.probeEveryMs;
      const [successor, judged] = [this.#successor(), this.#judged()];
      if (successor !== undefined) this.#port.probe(successor);
      if (judged !== undefined && judged !== successor) this.#port.probe(judged);
    }
    this.#accusations.probeDue(nowMs);
    if (!mayJudge) return;
    this.#accusations.judgeDue(nowMs);
    if (nowMs >= this.#silenceAtMs) this.#judgeSilence(nowMs);
  }

  /** Returns the next peer in the ring, skipping disconnected ones, so that neighbours that die together are detected together. */
  #successor(): Peer | undefined {
    return this.#ring.successor((peer) => peer.evidence === undefined);
  }

  /**
   * Returns the next peer in the ring that was heard on the current connection. The direct successor may have died while the bus
   * was down. It gets extra time, during which it must not hide a failure of the peer behind it.
   */
  #judged(): Peer | undefined {
    return this.#ring.successor((peer) => peer.evidence === undefined && peer.heardOn === this.#connection);
  }

  #looksAfter(peer: Peer): boolean {
    return peer === this.#successor() || peer === this.#judged();
  }

  /**
   * True if this node should report a disconnect that it cannot judge itself. Other nodes can, but rely on this node's report:
   *
   * 1. Only n1 loses its connection and reconnects. 2. n2, which n1 probes, is killed before n1 hears it again. 3. For n1, "no
   * responders" proves nothing.
   *
   * False while the whole bus is recovering: most peers are then unheard, and almost all of them will return.
   */
  #mayTellOthers(peer: Peer): boolean {
    if (
      peer.refusals % REFUSALS_PER_RUMOUR !== 2 ||
      peer.refusals > RUMOURS_PER_EVIDENCE * REFUSALS_PER_RUMOUR
    )
      return false;
    return this.#heardNow * 2 >= this.#ring.size && this.#successor() === peer;
  }

  #judgeSilence(nowMs: number): void {
    const dead: Peer[] = [];
    let nextMs = Number.POSITIVE_INFINITY;
    for (const peer of this.#ring.peers) {
      const sinceMs = this.#silentSince(peer) + this.#lagMs;
      // A peer affected by a bus fault has until the end of the bus grace period.
      const deadAtMs = Math.max(sinceMs + this.#deadAfter(peer), this.#accusations.busFaultEnd(peer));
      const suspectAtMs = sinceMs + this.#stretched(peer, this.#times.suspectAfterMs);
      if (nowMs >= deadAtMs || (nowMs >= suspectAtMs && peer.doubted)) {
        dead.push(peer);
      } else if (nowMs >= suspectAtMs) {
        nextMs = Math.min(nextMs, deadAtMs, this.#suspect(peer, nowMs));
      } else {
        nextMs = Math.min(nextMs, deadAtMs, suspectAtMs);
      }
    }
    this.#silenceAtMs = nextMs;
    for (const peer of dead) this.#port.giveUp(peer, silenceCause(peer));
  }

  /** @returns when to ask the peer again, in case the request is lost */
  #suspect(peer: Peer, nowMs: number): number {
    const askEveryMs = this.#interval(peer);
    if (!peer.suspect) {
      peer.suspect = true;
      this.#counts.suspicions += 1;
      this.#port.suspect(peer);
    } else if (nowMs < peer.askedAtMs + askEveryMs) {
      return peer.askedAtMs + askEveryMs;
    }
    peer.askedAtMs = nowMs;
    this.#port.ask(peer);
    return nowMs + askEveryMs;
  }

  /** Returns when the peer's silence began. Frames sent before this node reconnected may be lost, so that time does not count. */
  #silentSince(peer: Peer): number {
    return peer.heardOn === this.#connection ? peer.heardAtMs : Math.max(peer.heardAtMs, this.#connectedAtMs);
  }

  #deadAfter(peer: Peer): number {
    const deadAfterMs = this.#stretched(peer, this.#times.deadAfterMs);
    if (peer.heardOn === this.#connection) return deadAfterMs;
    // The whole bus may have restarted, so allow `busGraceMs` for the peer to return, or longer if heartbeats are infrequent.
    return deadAfterMs > this.#times.deadAfterMs
      ? Math.max(deadAfterMs, this.#times.busGraceMs)
      : this.#times.busGraceMs;
  }

  /** Returns the peer's heartbeat interval: the longer of its advertised interval and the one for this cluster size. */
  #interval(peer: Peer): number {
    return Math.max(this.beatMs, Math.min(peer.beatMs, MAX_BEAT_MS));
  }

  #stretched(peer: Peer, timeMs: number): number {
    return (timeMs * this.#interval(peer)) / this.#times.heartbeatMs;
  }

  #giveUpAll(): void {
    for (const peer of [...this.#ring.peers]) this.#port.giveUp(peer, silenceCause(peer));
  }
}

/** Returns the down cause for a peer that timed out. Probes may have found a more specific cause than "silent". */
function silenceCause(peer: Peer): NodeDownCause {
  if (peer.doubted) return "replaced";
  return peer.evidence === undefined ? "silent" : "disconnected";
}
