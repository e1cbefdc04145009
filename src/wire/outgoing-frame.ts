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

/** What a message may add to a frame besides its own bytes, when it begins a segment. */
export function framingBytes(stream: Stream): number {
  return SEGMENT_BYTES + PRELUDE_LENGTH_BYTES + stream.prelude.length + PAYLOAD_LENGTH_BYTES;
}

/** A place that frames are sent to. */
export interface Route {
  readonly subject: string;
  /** Undefined: there may be several. */
  readonly node: NodeId | undefined;
  /** To all nodes that have `scope` open; without a scope, to all nodes. */
  readonly isBroadcast: boolean;
  readonly scope: string | undefined;
  /** The frame that the next message for it goes into. */
  open: OutgoingFrame | undefined;
}

/** Messages on their way to one destination, each encoded once, whatever number of frames it is in. */
export class OutgoingFrame {
  readonly route: Route;
  /** An array of bytes stands for segments that were packed. */
  segments: (Segment | Uint8Array)[] = [];
  /** Of its segments, on the wire. */
  bytes = 0;
  userMessages = 0;
  stateMessages = 0;
  /**
   * Given when it is first sent, and kept when it is sent again; 0: not sent yet. Each message of a user in it takes a number, and
   * this is the last of them: so there are enough when they have to be sent again in several frames.
   */
  sequence = 0;
  /** How many bytes the connection had been given after this frame. */
  sentUpTo = 0;
  /** Of a broadcast: peers that do not get it, because too much waits for them. */
  skipped: readonly NodeId[] | undefined;

  constructor(route: Route) {
    this.route = route;
  }

  /** @returns how many bytes larger the frame is now */
  append(stream: Stream, message: Uint8Array): number {
    const before = this.bytes;
    const { family, prelude } = stream;
    let last = this.segments.at(-1);
    if (last === undefined || !("stream" in last) || last.stream !== stream) {
      const bytes = family === REPEATED_FAMILY ? PRELUDE_LENGTH_BYTES + prelude.length : 0;
      last = { stream, messages: [], bytes };
      this.segments.push(last);
      this.bytes += SEGMENT_BYTES + bytes;
    }
    const added = message.length + (family === REPEATED_FAMILY ? PAYLOAD_LENGTH_BYTES : 0);
    last.messages.push(message);
    last.bytes += added;
    this.bytes += added;
    if (isState(family)) this.stateMessages += 1;
    else this.userMessages += 1;
    return this.bytes - before;
  }

  /** For a frame that has to wait: an array for each small message takes several times the memory that is counted for it. */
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

  /** The same messages for another destination, not sent yet. */
  copyFor(route: Route): OutgoingFrame {
    const copy = new OutgoingFrame(route);
    copy.segments = this.segments;
    copy.bytes = this.bytes;
    copy.userMessages = this.userMessages;
    copy.stateMessages = this.stateMessages;
    return copy;
  }

  /**
   * The same, in frames whose segments take `most` bytes each at most.
   *
   * @param cut what becomes of a message that is too large for any
   */
  within(
    most: number,
    cut: (stream: Stream, message: Uint8Array) => readonly Uint8Array[],
  ): readonly OutgoingFrame[] {
    const frames: OutgoingFrame[] = [];
    let last: OutgoingFrame | undefined;
    let number = this.sequence - this.userMessages;
    for (const { stream, messages } of this.segments.flatMap(unpack)) {
      for (const message of messages) {
        if (stream.family !== STATE_FAMILY) number += 1;
        const fits = framingBytes(stream) + message.length <= most;
        for (const part of fits ? [message] : cut(stream, message)) {
          if (last === undefined || last.bytes + framingBytes(stream) + part.length > most) {
            last = new OutgoingFrame(this.route);
            frames.push(last);
          }
          last.append(stream, part);
          if (this.sequence > 0) last.sequence = number;
        }
      }
    }
    return frames;
  }

  /** What is in it of state, as a frame of its own. */
  takeState(): OutgoingFrame {
    const state = new OutgoingFrame(this.route);
    for (const { stream, messages } of this.segments.flatMap(unpack)) {
      if (stream.family !== STATE_FAMILY) continue;
      for (const message of messages) state.append(stream, message);
    }
    this.dropState();
    return state;
  }

  /** Takes out what the machines will repair anyway. */
  dropState(): void {
    if (this.stateMessages === 0) return;
    this.#keep((segment) => segment.stream.family !== STATE_FAMILY);
    this.stateMessages = 0;
  }

  /** Takes out messages to processes that nobody wants to be sent any more. */
  dropWithdrawn(withdrawn: WeakSet<Uint8Array>): void {
    for (const segment of this.segments) {
      if (!("stream" in segment) || segment.stream !== USER) continue;
      const kept = segment.messages.filter((message) => !withdrawn.has(message));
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

function unpack(segment: Segment | Uint8Array): readonly Segment[] {
  if ("stream" in segment) return [segment];
  return (readSegments(segment) ?? []).flatMap(({ content }) => {
    const reader = RepeatedReader.over(content);
    if (reader === undefined) return [];
    const messages: Uint8Array[] = [];
    while (reader.next()) messages.push(content.subarray(reader.start, reader.end));
    return { stream: { family: REPEATED_FAMILY, prelude: reader.prelude }, messages, bytes: content.length };
  });
}
