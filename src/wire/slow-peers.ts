import type { NodeId } from "../kernel/ids.ts";
import { sumOf } from "../kernel/telemetry/gauges.ts";
import type { PeerQueue } from "./peer-queue.ts";

/** Waiting time is measured in timer ticks, so that a stall of this node is not blamed on a peer. */
export const TICK_MS = 100;
/** A peer counts as slow, not just behind a burst, after this many ticks of silence, or of a frame waiting in its queue. */
const SLOW_SILENT_TICKS = 2;
const SLOW_QUEUED_TICKS = 5;
/** Calls to a peer are refused for this many ticks after its queue has overflowed. */
const OVERFLOW_TICKS = 10;
/** A call still waits behind a burst that the peer keeps reading, if that is younger than this, and than half of its timeout. */
const BURST_MS = 2_000;

export interface SlowPeerOptions {
  /** A peer that acknowledges nothing for this long, and for two round trips, is stalled. */
  readonly stalledAfterMs: number;
  roundTripMs(node: NodeId): number;
}

/** The queues of flow control, and its clock. */
interface Queues {
  readonly peers: ReadonlyMap<NodeId, PeerQueue>;
  /** Peers with queued frames. */
  readonly backlogged: ReadonlySet<PeerQueue>;
  tick(): number;
}

/** Judges from their queues which peers are slow or stalled, as opposed to being behind a burst or a slow bus. */
export class SlowPeers {
  /** Slow peers that have lost messages, and whose queue has not been empty since. */
  readonly overflowing = new Set<PeerQueue>();
  readonly #options: SlowPeerOptions;
  readonly #queues: Queues;

  constructor(options: SlowPeerOptions, queues: Queues) {
    this.#options = options;
    this.#queues = queues;
  }

  /** The bytes that wait for other peers that have stopped reading. */
  silentBytes(except: NodeId): number {
    return sumOf(this.#queues.backlogged, ({ bytes, node, silentTicks }) =>
      node === except || silentTicks < SLOW_SILENT_TICKS ? 0 : bytes,
    );
  }

  /** Returns the peers with the largest queues if these total at least `minBytes`, and otherwise none. */
  largest(minBytes: number): readonly PeerQueue[] {
    const { backlogged } = this.#queues;
    let maxBytes = 0;
    for (const { bytes } of backlogged) maxBytes = Math.max(maxBytes, bytes);
    const largest = [...backlogged].filter(({ bytes }) => bytes >= 0.75 * maxBytes);
    return largest.reduce((sum, { bytes }) => sum + bytes, 0) >= minBytes ? largest : [];
  }

  /** True if the peer's backlog is caused by the peer itself, not by a burst or by the bus. */
  isSlow(peer: PeerQueue): boolean {
    // Allow a few ticks: after each acknowledgement, the peer's window briefly has room while it waits for its turn on the bus.
    const isBlocked = this.#queues.tick() - peer.blockedAtTick <= SLOW_QUEUED_TICKS;
    return (
      isBlocked && (peer.silentTicks >= SLOW_SILENT_TICKS || this.#queuedTicks(peer) >= SLOW_QUEUED_TICKS)
    );
  }

  /** Records that a message for this peer was refused or dropped. */
  overflowed(peer: PeerQueue): void {
    peer.overflowedAtTick = this.#queues.tick();
    if (peer.first !== undefined && this.isSlow(peer)) this.overflowing.add(peer);
  }

  /** Called when the peer's queue has become empty. */
  caughtUp(peer: PeerQueue): void {
    this.overflowing.delete(peer);
  }

  /** Returns the node's queue if the node is stalled, or so slow that it loses messages. */
  congested(node: NodeId, timeoutMs: number): PeerQueue | undefined {
    const peer = this.#queues.peers.get(node);
    if (peer === undefined) return undefined;
    const isOverflowing = this.#queues.tick() - peer.overflowedAtTick < OVERFLOW_TICKS && this.isSlow(peer);
    const queuedMs = this.#queuedTicks(peer) * TICK_MS;
    const isBurst = peer.silentTicks < SLOW_SILENT_TICKS && queuedMs < Math.min(BURST_MS, timeoutMs / 2);
    return (isOverflowing && !isBurst) || this.hasStalled(peer) ? peer : undefined;
  }

  /** Estimates how long a new message would wait in this queue. */
  waitMs(peer: PeerQueue): number {
    return peer.waitTicks(this.#queues.tick()) * TICK_MS;
  }

  isStalled(node: NodeId): boolean {
    const peer = this.#queues.peers.get(node);
    return peer !== undefined && this.hasStalled(peer);
  }

  /** True if the peer's window is full, and it has acknowledged nothing for `stalledTicks`. */
  hasStalled(peer: PeerQueue): boolean {
    return !peer.hasRoom && peer.silentTicks >= this.stalledTicks(peer);
  }

  stalledTicks({ node }: PeerQueue): number {
    return Math.max(this.#options.stalledAfterMs, 2 * this.#options.roundTripMs(node)) / TICK_MS;
  }

  #queuedTicks({ first }: PeerQueue): number {
    return first === undefined ? 0 : this.#queues.tick() - first.queuedAtTick;
  }
}
