import type { NodeId } from "../kernel/ids.ts";
import type { Cancel, Clock } from "../kernel/time/clock.ts";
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

/** Waits until peers have acknowledged the frames with user messages, for `flushed()` and drains. */
export class Receipts {
  readonly #options: ReceiptsOptions;
  readonly #port: ReceiptsPort;
  readonly #newest: () => number;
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

  /** Asks the peers to acknowledge all frames sent so far, and returns the sequence number of the last one. */
  askForReceipts(): number {
    for (const peer of this.#awaited(this.#newest())) this.#ask(peer, peer.link.last);
    return this.#newest();
  }

  /**
   * Resolves to true when the peers have the frames up to this one, except those that are down, suspect or stalled, or to false if
   * the connection drops.
   */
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

  /** Returns the peers that lack a frame up to this one, and may still acknowledge it. */
  #awaited(sequence: number): PeerQueue[] {
    return [...this.#port.peers.values()].filter(
      (peer) =>
        peer.oldestUnacknowledged <= sequence &&
        Math.max(peer.silentTicks, peer.link.silentTicks) < this.#port.stalledTicks(peer) &&
        !this.#options.isSuspect(peer.node),
    );
  }

  #wakeWaiters(): void {
    const awaited = this.#awaited(this.#waiters.at(-1)?.sequence ?? 0);
    const oldest = Math.min(...awaited.map((peer) => peer.oldestUnacknowledged));
    const firstWaiting = this.#waiters.findIndex(({ sequence }) => sequence >= oldest);
    const done = this.#waiters.splice(0, firstWaiting === -1 ? this.#waiters.length : firstWaiting);
    for (const { resolve } of done) resolve(true);
    for (const peer of awaited) this.#ask(peer, peer.oldestUnacknowledged);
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
