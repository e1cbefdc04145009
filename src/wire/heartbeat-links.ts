import type { NodeId } from "../kernel/ids.ts";
import { backgroundOf, type Cancel, type Clock } from "../kernel/time/clock.ts";
import type { LinkHeader } from "./link-header.ts";
import type { PeerQueue } from "./peer-queue.ts";

/** Every node reads every list, so lists of all peers would make a node's traffic grow with the square of the cluster's size. */
export const MAX_LISTED = 8;

/** An acknowledgement only frees memory, unless its receiver asks for it. So it can wait this many heartbeats for a free ride. */
const ACK_WAIT_BEATS = 8;

/** On a link that is in use, the next frame in either direction makes a request for an acknowledgement needless. */
const QUIET_MS = 1_000;

interface HeartbeatLinksOptions {
  readonly clock: Clock;
  /** Called when `drain` has work to do. */
  onPending(): void;
}

export interface HeartbeatLinksPort {
  readonly peers: ReadonlyMap<NodeId, PeerQueue>;
  requestAck(peer: PeerQueue): void;
  sendControl(to: NodeId, message: Uint8Array): void;
}

/**
 * Acknowledges frames, and names the last frame for each peer so that its loss is noticed. A heartbeat does both for up to
 * `MAX_LISTED` peers, and names the last broadcast for all. The other peers get direct frames, which no other node has to read.
 */
export class HeartbeatLinks {
  readonly #options: HeartbeatLinksOptions;
  readonly #port: HeartbeatLinksPort;
  /** The last frames that the previous heartbeat could not name. */
  readonly #unnamed = new Map<PeerQueue, number>();
  /** The peers that the next `drain` asks for an acknowledgement, and those that it sends one. */
  readonly #toAsk = new Set<PeerQueue>();
  readonly #toAcknowledge = new Set<PeerQueue>();
  #timer: Cancel | undefined;

  constructor(options: HeartbeatLinksOptions, port: HeartbeatLinksPort) {
    this.#options = options;
    this.#port = port;
  }

  /** Returns the header of a heartbeat that has room to list this many peers. */
  header(lastBroadcast: number, room: number): LinkHeader | undefined {
    this.#askQuietPeers();
    const places = Math.min(room, MAX_LISTED);
    const peers = [...this.#port.peers.values()];
    const unacknowledged = peers.filter(({ link }) => link.unacknowledged > 0);
    // These were not sent the last broadcast. Unless they are listed, they would take it for lost.
    const outsiders = peers.filter(({ link }) => link.last < lastBroadcast);
    const after = unacknowledged.length > places && outsiders.length <= places ? lastBroadcast : 0;
    const toName = unacknowledged.filter(({ link }) => link.unacknowledged !== after);
    const toAcknowledge = peers.filter(({ link }) => link.isAckDue).sort(byLongestWait);
    const byUrgency = new Set([...(after > 0 ? outsiders : []), ...toName, ...toAcknowledge]);
    const chosen = [...byUrgency].slice(0, places);
    const listed = chosen.map(({ link }) => ({
      tag: link.tag,
      after: link.unacknowledged,
      has: link.takeAck(),
    }));

    for (const peer of toName) if (!chosen.includes(peer)) this.#unnamed.set(peer, peer.link.last);
    if (this.#unnamed.size > 0)
      this.#timer = backgroundOf(this.#options.clock).after(QUIET_MS, this.#askQuietPeers);
    for (const peer of peers) this.#countAckWait(peer);
    return after === 0 && listed.length === 0 ? undefined : { after, has: 0, listed };
  }

  /** Sends the direct frames that are due. They cannot leave earlier, because they would overtake the numbered heartbeat. */
  drain(): void {
    if (this.#toAsk.size === 0 && this.#toAcknowledge.size === 0) return;
    for (const peer of this.#toAsk) this.#port.requestAck(peer);
    // The frame's header holds the acknowledgement, so it needs no message.
    for (const { link, node } of this.#toAcknowledge)
      if (link.isAckDue) this.#port.sendControl(node, new Uint8Array(0));
    this.#toAsk.clear();
    this.#toAcknowledge.clear();
  }

  /** Called when the connection is lost or closed. The next heartbeat starts anew. */
  suspend(): void {
    this.#timer?.();
    this.#unnamed.clear();
    this.#toAsk.clear();
    this.#toAcknowledge.clear();
  }

  #countAckWait(peer: PeerQueue): void {
    const { link } = peer;
    link.ackWaitBeats = link.isAckDue ? link.ackWaitBeats + 1 : 0;
    if (link.ackWaitBeats < ACK_WAIT_BEATS) return;
    link.ackWaitBeats = 0;
    this.#toAcknowledge.add(peer);
    this.#options.onPending();
  }

  readonly #askQuietPeers = (): void => {
    this.#timer?.();
    this.#timer = undefined;
    for (const [peer, last] of this.#unnamed) if (peer.link.unacknowledged === last) this.#toAsk.add(peer);
    this.#unnamed.clear();
    if (this.#toAsk.size > 0) this.#options.onPending();
  };
}

function byLongestWait(one: PeerQueue, other: PeerQueue): number {
  return other.link.ackWaitBeats - one.link.ackWaitBeats;
}
