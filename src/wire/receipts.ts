import type { NodeId } from "../kernel/ids.ts";
import type { Cancel, Clock } from "../kernel/time/clock.ts";
import type { OutgoingFrame } from "./outgoing-frame.ts";
import type { PeerQueue } from "./peer-queue.ts";

/** A wait for acknowledgements is measured in timer ticks, so that a stall of this node is not blamed on a peer. */
const TICK_MS = 100;

interface ReceiptsOptions {
  readonly clock: Clock;
  isSuspect(node: NodeId): boolean;
}

/** The parts of flow control that the waits use. */
export interface ReceiptsPort {
  readonly peers: ReadonlyMap<NodeId, PeerQueue>;
  requestAck(peer: PeerQueue): void;
  /** After this many ticks without an acknowledgement, the request for one is repeated, and the peer is stalled. */
  retryTicks(peer: PeerQueue): number;
  stalledTicks(peer: PeerQueue): number;
}

/**
 * Waits until peers have acknowledged the frames with user messages, for `flushed()` and drains.
 *
 * A peer is silent if it is suspect or stalled. It is then awaited only while it lacks one-way messages for its processes: nobody
 * else would report their loss, and only this node can resend them. A caller learns of a lost call or reply by itself.
 */
export class Receipts {
  readonly #options: ReceiptsOptions;
  readonly #port: ReceiptsPort;
  readonly #newest: () => number;
  readonly #lossListeners = new Set<(node: NodeId) => void>();
  #waiters: { readonly sequence: number; resolve(isReceived: boolean): void }[] = [];
  #timer: Cancel | undefined;

  /** @param newest returns the sequence number of the last frame that was sent */
  constructor(options: ReceiptsOptions, port: ReceiptsPort, newest: () => number) {
    this.#options = options;
    this.#port = port;
    this.#newest = newest;
  }

  get isWaiting(): boolean {
    return this.#waiters.length > 0;
  }

  /** True if a peer has yet to acknowledge a frame that was sent. */
  get hasUnacknowledged(): boolean {
    return this.#awaited(this.#newest()).length > 0;
  }

  /** The silent peers that are awaited. */
  get overdue(): NodeId[] {
    return [...this.#port.peers.values()].flatMap((peer) => (this.#isOverdue(peer) ? peer.node : []));
  }

  /** Calls the listener for each peer that goes down without having acknowledged its one-way messages. */
  onLoss(listener: (node: NodeId) => void): Cancel {
    this.#lossListeners.add(listener);
    return () => void this.#lossListeners.delete(listener);
  }

  /**
   * Called before the frames for a peer that is down are dropped.
   *
   * @param held the frames that wait for the bus to reconnect
   * @param hasLeft true if it said goodbye. Its members had then left their groups, and miss nothing that was published to those
   */
  peerDown(node: NodeId, held: readonly OutgoingFrame[], hasLeft: boolean): void {
    if (this.#lossListeners.size === 0) return;
    const isLost = (frame: OutgoingFrame) => (hasLeft ? frame.hasSendToProcess : frame.hasSendsFor(node));
    if (held.some(isLost) || this.#port.peers.get(node)?.lacks(isLost) === true)
      for (const listener of [...this.#lossListeners]) listener(node);
  }

  /** Asks the peers to acknowledge all frames sent so far, and returns the sequence number of the last one. */
  askForReceipts(): number {
    for (const peer of this.#awaited(this.#newest())) this.#ask(peer, peer.link.last);
    return this.#newest();
  }

  /** Resolves to true when no peer is awaited for the frames up to this one, or to false if the connection drops. */
  untilReceived(sequence: number): Promise<boolean> {
    return new Promise((resolve) => {
      this.#waiters.push({ sequence, resolve });
      this.#wakeWaiters();
    });
  }

  /** Ends the waits that are complete. */
  check(): void {
    if (this.isWaiting) this.#wakeWaiters();
  }

  /** Called when the connection is lost or closed. A peer is not to blame for that silence. */
  suspend(): void {
    for (const { link } of this.#port.peers.values()) {
      link.silentTicks = 0;
      link.askedAt = 0;
    }
    for (const { resolve } of this.#waiters.splice(0)) resolve(false);
    this.#wakeWaiters();
  }

  /** Returns the peers that are awaited for the frames up to this one. */
  #awaited(sequence: number): PeerQueue[] {
    return [...this.#port.peers.values()].filter(
      (peer) => this.#isOverdue(peer) || (peer.oldestUnacknowledged <= sequence && !this.#isSilent(peer)),
    );
  }

  #isOverdue(peer: PeerQueue): boolean {
    if (peer.link.kept.length === 0 && peer.first === undefined) return false;
    return this.#isSilent(peer) && peer.lacks((frame) => frame.hasSendsFor(peer.node));
  }

  #isSilent(peer: PeerQueue): boolean {
    const silentTicks = Math.max(peer.silentTicks, peer.link.silentTicks);
    return silentTicks >= this.#port.stalledTicks(peer) || this.#options.isSuspect(peer.node);
  }

  #wakeWaiters(): void {
    const awaited = this.#awaited(this.#waiters.at(-1)?.sequence ?? 0);
    // The messages that an overdue peer lacks may still be queued, and have no sequence number yet.
    const oldest = Math.min(...awaited.map((peer) => (this.#isSilent(peer) ? 0 : peer.oldestUnacknowledged)));
    const firstWaiting = this.#waiters.findIndex(({ sequence }) => sequence >= oldest);
    const done = this.#waiters.splice(0, firstWaiting === -1 ? this.#waiters.length : firstWaiting);
    for (const { resolve } of done) resolve(true);
    for (const peer of awaited) this.#ask(peer, Math.min(peer.oldestUnacknowledged, peer.link.last));
    if (this.#waiters.length > 0) {
      this.#timer ??= this.#options.clock.after(TICK_MS, this.#onTick);
    } else {
      this.#timer?.();
      this.#timer = undefined;
    }
  }

  /** Asks for an acknowledgement, unless one is on its way that covers this frame. */
  #ask(peer: PeerQueue, sequence: number): void {
    const { link } = peer;
    if (link.askedAt >= sequence) return;
    link.askedAt = link.last;
    if (link.last > 0) this.#port.requestAck(peer);
  }

  readonly #onTick = (): void => {
    this.#timer = undefined;
    for (const peer of this.#awaited(this.#newest())) {
      peer.link.silentTicks += 1;
      // The request or its answer may be lost.
      if (peer.link.silentTicks % this.#port.retryTicks(peer) === 0) peer.link.askedAt = 0;
    }
    this.#wakeWaiters();
  };
}
