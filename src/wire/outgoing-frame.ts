import { appended } from "../kernel/collections/appended.ts";
import type { NodeId } from "../kernel/ids.ts";
import {
  isState,
  PAYLOAD_LENGTH_BYTES,
  PRELUDE_LENGTH_BYTES,
  packSegments,
  REPEATED_FAMILY,
  RepeatedReader,
  readSegments,
  SEGMENT_BYTES,
  type Segment,
  STATE_FAMILY,
  type Stream,
  sizeOf,
  USER,
} from "./frame.ts";

/** A value of 4 KiB, with its address and its trace. */
export const SMALL_MESSAGE_BYTES = 4_096 + 256;

/** Returns the maximum overhead that a message adds to a frame when it starts a new segment. */
export function framingBytes(stream: Stream): number {
  return SEGMENT_BYTES + PRELUDE_LENGTH_BYTES + stream.prelude.length + PAYLOAD_LENGTH_BYTES;
}

/** True for a user message that may use the reserve of `OutboundLimit`. */
export function isSmall(stream: Stream, message: Uint8Array): boolean {
  return !isState(stream.family) && stream.prelude.length + message.length <= SMALL_MESSAGE_BYTES;
}

/** A destination for frames. */
export interface Route {
  readonly subject: string;
  /** The receiving node, or undefined if there may be several. */
  readonly node: NodeId | undefined;
  /** True if frames go to all nodes that have `scope` open, or to all nodes if there is no scope. */
  readonly isBroadcast: boolean;
  readonly scope: string | undefined;
  /** The frame that collects the next messages for this destination. */
  open: OutgoingFrame | undefined;
}

/** A batch of messages for one destination. Each message is encoded once, however many frames contain it. */
export class OutgoingFrame {
  readonly route: Route;
  /** A byte array in this list holds segments that were already packed. */
  segments: (Segment | Uint8Array)[] = [];
  /** Size of the segments on the wire. */
  bytes = 0;
  /** The part of `bytes` that small user messages have added. It never decreases, so queues can subtract what they added. */
  smallBytes = 0;
  userMessages = 0;
  stateMessages = 0;
  /**
   * Assigned when the frame is first sent, and kept for resends. 0 if not sent yet. Each user message uses one number, and this
   * is the last of them, so there are enough numbers if the frame must be split for a resend.
   */
  sequence = 0;
  /** Total bytes published on the connection, up to and including this frame. */
  sentUpTo = 0;
  /** For a broadcast, the peers that are skipped because their queues are full. */
  skipped: readonly NodeId[] | undefined;
  /** True if a one-way message goes to one process, not to the members of a group. */
  hasSendToProcess = false;
  /** For a broadcast, the nodes that have a member for one of its messages. The others only hear it. */
  #receivers: readonly NodeId[] | Set<NodeId> | undefined;

  constructor(route: Route) {
    this.route = route;
  }

  /** The number of one-way messages. The other user messages are calls, replies and notices. */
  get sends(): number {
    let sends = this.userMessages;
    for (const segment of this.segments)
      if ("stream" in segment && segment.stream === USER) sends -= segment.messages.length;
    return sends;
  }

  /** The encoded calls, replies and notices. */
  get callMessages(): readonly Uint8Array[] {
    return this.segments.flatMap((each) => ("stream" in each && each.stream === USER ? each.messages : []));
  }

  /** True if a process of this node would miss a one-way message without the frame. */
  hasSendsFor(node: NodeId): boolean {
    const receivers = this.#receivers;
    const isReceiver = receivers instanceof Set ? receivers.has(node) : (receivers?.includes(node) ?? true);
    return isReceiver && this.sends > 0;
  }

  /** Most broadcasts in a frame have the same receivers, and need no set. */
  addReceivers(nodes: readonly NodeId[]): void {
    const known = this.#receivers;
    if (known === undefined) this.#receivers = nodes;
    else if (known instanceof Set) for (const node of nodes) known.add(node);
    else if (!startsWith(known, nodes)) this.#receivers = new Set([...known, ...nodes]);
  }

  /** @returns the number of bytes added to the frame */
  append(stream: Stream, message: Uint8Array, small = false): number {
    const before = this.bytes;
    const { family, prelude } = stream;
    let last = this.segments.at(-1);
    if (last === undefined || !("stream" in last) || last.stream !== stream) {
      const bytes = family === REPEATED_FAMILY ? PRELUDE_LENGTH_BYTES + prelude.length : 0;
      last = { stream, messages: [message], bytes };
      this.segments = appended(this.segments, last);
      this.bytes += SEGMENT_BYTES + bytes;
      if (stream.isToProcess === true) this.hasSendToProcess = true;
    } else {
      last.messages.push(message);
    }
    const added = message.length + (family === REPEATED_FAMILY ? PAYLOAD_LENGTH_BYTES : 0);
    last.bytes += added;
    this.bytes += added;
    if (isState(family)) this.stateMessages += 1;
    else this.userMessages += 1;
    if (small) this.smallBytes += this.bytes - before;
    return this.bytes - before;
  }

  /** Packs a queued frame, because a separate byte array per small message takes several times the memory that is counted for it. */
  pack(): void {
    const segments: (Segment | Uint8Array)[] = [];
    let run: Segment[] = [];
    for (const segment of this.segments) {
      if ("stream" in segment && segment.stream.family === REPEATED_FAMILY) {
        run.push(segment);
        continue;
      }
      if (run.length > 0) segments.push(packSegments(run));
      run = [];
      segments.push(segment);
    }
    if (run.length > 0) segments.push(packSegments(run));
    this.segments = segments;
  }

  /** Like `pack`, but takes the bytes from the frame as it was sent. Its messages can then be collected while it is kept. */
  packFrom(sent: Uint8Array, bodyStart: number): void {
    if (this.segments.every((segment) => "stream" in segment && segment.stream.family === REPEATED_FAMILY))
      this.segments = [sent.subarray(bodyStart, bodyStart + this.bytes)];
  }

  /** Returns an unsent copy for another destination. */
  copyFor(route: Route): OutgoingFrame {
    const copy = new OutgoingFrame(route);
    copy.segments = this.segments;
    copy.bytes = this.bytes;
    copy.smallBytes = this.smallBytes;
    copy.userMessages = this.userMessages;
    copy.stateMessages = this.stateMessages;
    copy.hasSendToProcess = this.hasSendToProcess;
    copy.#receivers = this.#receivers;
    return copy;
  }

  /** Returns a copy of a sent frame's user messages, with their sequence number. */
  copyForResend(route: Route): OutgoingFrame {
    const copy = this.copyFor(route);
    copy.sequence = this.sequence;
    copy.dropState();
    return copy;
  }

  /**
   * Splits this frame into frames whose segments take at most `maxBytes` bytes per frame.
   *
   * @param cut returns the replacements for a message that is too large for any frame
   */
  splitToFit(
    maxBytes: number,
    cut: (stream: Stream, message: Uint8Array) => readonly Uint8Array[],
  ): readonly OutgoingFrame[] {
    const frames: OutgoingFrame[] = [];
    let last: OutgoingFrame | undefined;
    let number = this.sequence - this.userMessages;
    for (const { stream, messages } of this.segments.flatMap(unpack)) {
      for (const message of messages) {
        if (stream.family !== STATE_FAMILY) number += 1;
        const fits = framingBytes(stream) + message.length <= maxBytes;
        for (const part of fits ? [message] : cut(stream, message)) {
          if (last === undefined || last.bytes + framingBytes(stream) + part.length > maxBytes) {
            last = new OutgoingFrame(this.route);
            last.hasSendToProcess = this.hasSendToProcess;
            last.#receivers = this.#receivers;
            frames.push(last);
          }
          last.append(stream, part);
          if (this.sequence > 0) last.sequence = number;
        }
      }
    }
    return frames;
  }

  /** Moves the state messages into a new frame and returns it. */
  takeState(): OutgoingFrame {
    const state = new OutgoingFrame(this.route);
    for (const { stream, messages } of this.segments.flatMap(unpack)) {
      if (stream.family !== STATE_FAMILY) continue;
      for (const message of messages) state.append(stream, message);
    }
    this.dropState();
    return state;
  }

  /** Removes the state messages. The state machines repair the loss. */
  dropState(): void {
    if (this.stateMessages === 0) return;
    this.#keep((segment) => segment.stream.family !== STATE_FAMILY);
    this.stateMessages = 0;
  }

  /** Removes user messages that were cancelled. */
  dropCancelled(cancelled: WeakSet<Uint8Array>): void {
    for (const segment of this.segments) {
      if (!("stream" in segment) || segment.stream !== USER) continue;
      const kept = segment.messages.filter((message) => !cancelled.has(message));
      this.userMessages -= segment.messages.length - kept.length;
      segment.messages = kept;
      segment.bytes = kept.reduce((sum, message) => sum + message.length, 0);
    }
    this.#keep((segment) => segment.messages.length > 0);
  }

  #keep(isKept: (segment: Segment) => boolean): void {
    this.segments = this.segments.filter((segment) => !("stream" in segment) || isKept(segment));
    this.bytes = sizeOf(this.segments);
  }
}

function startsWith(list: readonly NodeId[], start: readonly NodeId[]): boolean {
  for (let index = 0; index < start.length; index += 1) if (list[index] !== start[index]) return false;
  return true;
}

function unpack(segment: Segment | Uint8Array): readonly Segment[] {
  if ("stream" in segment) return [segment];
  return (readSegments({ bytes: segment, bodyStart: 0, bodyEnd: segment.length }) ?? []).flatMap(
    ({ content }) => {
      const reader = RepeatedReader.create(content);
      if (reader === undefined) return [];
      const messages: Uint8Array[] = [];
      while (reader.next()) messages.push(content.subarray(reader.start, reader.end));
      return {
        stream: { family: REPEATED_FAMILY, prelude: reader.prelude },
        messages,
        bytes: content.length,
      };
    },
  );
}
