import type { NodeId } from "../kernel/ids.ts";
import { OVERHEAD_BYTES } from "./frame.ts";
import { type OutgoingFrame, SMALL_MESSAGE_BYTES } from "./outgoing-frame.ts";
import { MIN_PAYLOAD_BYTES } from "./payload-limit.ts";

/** After this many failed resends in a row, the loss may be caused by the frames themselves. */
const FAILED_RESENDS = 4;
/** Fewer suffice for a large message that follows a dropped one of similar size. */
const FAILED_RESENDS_AFTER_DROP = 2;
/** The least time between further resends, each of which may cost megabytes, or close a link between servers. */
const PAUSE_MS = 500;
/** Every usable bus carries a frame with this much content. */
const SAFE_BYTES = MIN_PAYLOAD_BYTES - OVERHEAD_BYTES;

/** Resends to one peer that have brought no progress. */
interface Stall {
  /** The last frame that the peer has. */
  readonly has: number;
  readonly sinceMs: number;
  resends: number;
  resentAtMs: number;
  /** The size of the frame that is likely to block. */
  bytes: number;
}

interface BlockedFramesPort {
  /** For how long a peer may be silent before it is declared down. */
  downAfterMs(): number;
  /** True if the peer has acknowledged no later frame. */
  isStuckAt(node: NodeId, has: number): boolean;
  /** Reports the messages of a frame as dropped, and returns a frame with the same number that tells the peer. */
  giveUp(frame: OutgoingFrame, to: NodeId): OutgoingFrame;
}

/**
 * Finds the messages that the bus can never deliver, as through a leaf node with a lower `max_payload`. A message is given up if
 * its resends fail for longer than a silent peer stays up, although the peer receives later frames. So an outage or a lossy link
 * that ends within that time drops nothing.
 */
export class BlockedFrames {
  readonly #port: BlockedFramesPort;
  readonly #stalls = new Map<NodeId, Stall>();
  readonly #lastDrops = new Map<NodeId, { readonly bytes: number; readonly atMs: number }>();

  constructor(port: BlockedFramesPort) {
    this.#port = port;
  }

  /** True if a request for the frames after `has` comes too soon. The peer repeats it. */
  isPaused(node: NodeId, has: number, nowMs: number): boolean {
    const stall = this.#stalls.get(node);
    return stall?.has === has && stall.resends >= FAILED_RESENDS && nowMs - stall.resentAtMs < PAUSE_MS;
  }

  /** Records a resend of the frames after `has`, and returns the frames to send for them. */
  resend(node: NodeId, has: number, kept: readonly OutgoingFrame[], nowMs: number): readonly OutgoingFrame[] {
    const known = this.#stalls.get(node);
    const stall =
      known?.has === has ? known : { has, sinceMs: nowMs, resends: 0, resentAtMs: nowMs, bytes: 0 };
    this.#stalls.set(node, stall);
    const frames = stall.resends < FAILED_RESENDS ? kept : kept.flatMap(splitSmall);
    const suspect = likelyBlocker(frames);
    if (suspect === undefined) return frames;
    stall.bytes = suspect.bytes;
    // A part of a frame has not failed yet by itself.
    const hasFailedAlone = kept.includes(suspect) && isIndivisible(suspect);
    if (hasFailedAlone && this.#isHopeless(node, stall) && !this.#hasLargerBlocker(stall)) {
      this.#recordDrop(node, suspect.bytes, nowMs);
      return frames.map((frame) => (frame === suspect ? this.#port.giveUp(frame, node) : frame));
    }
    stall.resends += 1;
    stall.resentAtMs = nowMs;
    return frames;
  }

  forget(node: NodeId): void {
    this.#stalls.delete(node);
    this.#lastDrops.delete(node);
  }

  /** Called when the connection is lost, which explains the losses so far. */
  suspend(): void {
    this.#stalls.clear();
  }

  #isHopeless(node: NodeId, { bytes, resends, resentAtMs, sinceMs }: Stall): boolean {
    const downAfterMs = this.#port.downAfterMs();
    if (resends >= FAILED_RESENDS && resentAtMs - sinceMs >= downAfterMs) return true;
    // Otherwise each of several such messages would hold up the peer for the whole time again.
    const drop = this.#lastDrops.get(node);
    const followsDrop = drop !== undefined && sinceMs - drop.atMs < downAfterMs && 2 * bytes >= drop.bytes;
    return followsDrop && bytes > SMALL_MESSAGE_BYTES && resends >= FAILED_RESENDS_AFTER_DROP;
  }

  /** A frame that closes a link between servers also takes with it the frames for other peers behind that link. */
  #hasLargerBlocker({ bytes }: Stall): boolean {
    return [...this.#stalls].some(
      ([node, other]) => other.bytes > 2 * bytes && this.#port.isStuckAt(node, other.has),
    );
  }

  #recordDrop(node: NodeId, bytes: number, atMs: number): void {
    this.#lastDrops.set(node, { bytes, atMs });
    this.#stalls.delete(node);
    // The dropped frame may be why much smaller ones have failed.
    for (const [other, stall] of this.#stalls) if (bytes > 2 * stall.bytes) this.#stalls.delete(other);
  }
}

/** Returns the first frame, or a much larger one behind it. A link that closes can also lose what came just before the cause. */
function likelyBlocker(frames: readonly OutgoingFrame[]): OutgoingFrame | undefined {
  const maxBytes = frames.reduce((max, { bytes }) => Math.max(max, bytes), 0);
  return maxBytes <= SAFE_BYTES ? frames[0] : frames.find(({ bytes }) => 2 * bytes >= maxBytes);
}

function isIndivisible({ bytes, userMessages }: OutgoingFrame): boolean {
  return userMessages === 1 || bytes <= SAFE_BYTES;
}

/** Splits a frame, so that a message does not fail only because of those that it travels with. */
function splitSmall(frame: OutgoingFrame): readonly OutgoingFrame[] {
  if (isIndivisible(frame)) return [frame];
  return frame.copyForResend(frame.route).splitToFit(SAFE_BYTES, (_, message) => [message]);
}
