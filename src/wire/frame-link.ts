import { appended } from "../kernel/collections/appended.ts";
import type { NodeId } from "../kernel/ids.ts";
import { tagOf } from "./link-header.ts";
import type { OutgoingFrame } from "./outgoing-frame.ts";

/** Frames with user messages between this node and one peer. It lasts until this node declares the peer down. */
export class FrameLink {
  readonly tag: number;
  /** The frames that the peer has not acknowledged, by rising sequence number. Its send window bounds them. */
  kept: OutgoingFrame[] = [];
  /** The frame that the next one follows. It returns to 0 for a resend, because the peer then has all that precedes it. */
  last = 0;
  /** The highest value that `last` has had. */
  newest = 0;
  /** The last frame that this node has taken from the peer, and whether the peer waits to hear that. */
  has = 0;
  isAckDue = false;
  /** The heartbeats in a row that had no place for that acknowledgement. */
  ackWaitBeats = 0;
  /** The last frame that the peer has acknowledged. */
  acknowledged = 0;
  /** The newest frame of the peer that was found missing. */
  awaited = 0;
  awaitedUntilMs = 0;
  /** The sequence number of the newest frame before the last resend. Requests that have seen no later one are outdated. */
  resentAfter = 0;
  /** Ticks for which a `flushed()` has waited without an acknowledgement. */
  silentTicks = 0;
  /** The value of `last` when a `flushed()` last asked for an acknowledgement. */
  askedAt = 0;

  constructor(node: NodeId) {
    this.tag = tagOf(node);
  }

  /** True if neither side waits for an acknowledgement, so that a frame without user messages has nothing to say. */
  get isSettled(): boolean {
    return !this.isAckDue && this.kept.length === 0;
  }

  /** What a frame without user messages tells the peer, so that it notices the loss of the last frames too. */
  get unacknowledged(): number {
    return this.kept.length === 0 ? 0 : this.last;
  }

  keep(frame: OutgoingFrame): void {
    this.kept = appended(this.kept, frame);
    this.last = frame.sequence;
    if (this.last > this.newest) this.newest = this.last;
  }

  /** Returns true if the acknowledgement has freed a frame. */
  acknowledge(has: number): boolean {
    const { kept } = this;
    let count = 0;
    while (count < kept.length && (kept[count] as OutgoingFrame).sequence <= has) count += 1;
    if (count === 0) return false;
    this.acknowledged = has;
    if (count === kept.length) this.kept = [];
    else kept.splice(0, count);
    this.silentTicks = 0;
    return true;
  }

  /** Returns `has`, for a frame that carries it to the peer. */
  takeAck(): number {
    this.isAckDue = false;
    return this.has;
  }

  /** Returns the kept frames, which must be sent again before any other. */
  rewind(newestSequence: number): OutgoingFrame[] {
    this.last = 0;
    this.askedAt = 0;
    this.resentAfter = newestSequence;
    return this.kept.splice(0);
  }
}
