import { hashText } from "../kernel/hash.ts";
import type { NodeId } from "../kernel/ids.ts";

// A link header is alone in the last segment of its frame. Every frame of a call has one, so it is written and read in place:
//
//    0  0x92, 112, 0xc6, u32     MessagePack for a flow message with one byte array
//    7  u48, u48                 `after` and `has`
//   19  u48, u48, u48            `tag`, `after` and `has`, for each listed receiver

const PREFIX = [0x92, 112, 0xc6] as const;
const POSITION_OFFSET = PREFIX.length + 4;
const NUMBER_BYTES = 6;
const LIST_OFFSET = POSITION_OFFSET + 2 * NUMBER_BYTES;
export const LISTED_BYTES = 3 * NUMBER_BYTES;

/** What a frame says about the link between its sender and one receiver, in sequence numbers of frames with user messages. */
export interface LinkPosition {
  /** The receiver lacks a frame unless it has taken this one, or a later one. 0 says nothing. */
  readonly after: number;
  /** The sender has taken the receiver's frames up to this one. */
  readonly has: number;
}

export interface Listed extends LinkPosition {
  readonly tag: number;
}

/** Its own position holds for each receiver that `listed` does not name by its `tagOf`. */
export interface LinkHeader extends LinkPosition {
  readonly listed: readonly Listed[];
}

/** A hash of 48 bits that stands for a node in a list. Every receiver reads the whole list, and ids would take far longer. */
export function tagOf(node: NodeId): number {
  return hashText(node) * 0x1_0000 + (hashText(`.${node}`) & 0xffff);
}

export function linkBytesOf({ listed }: LinkHeader): number {
  return LIST_OFFSET + listed.length * LISTED_BYTES;
}

export function writeLink(frame: Buffer, link: LinkHeader, start: number): void {
  for (let index = 0; index < PREFIX.length; index += 1) frame[start + index] = PREFIX[index] as number;
  let at = frame.writeUInt32BE(linkBytesOf(link) - POSITION_OFFSET, start + PREFIX.length);
  at = writeNumber(frame, link.has, writeNumber(frame, link.after, at));
  for (const { after, has, tag } of link.listed)
    at = writeNumber(frame, has, writeNumber(frame, after, writeNumber(frame, tag, at)));
}

/** Returns what a segment says to the node with this tag, or undefined if it is not a link header. */
export function readLink(content: Uint8Array, tag: number): LinkPosition | undefined {
  const listBytes = content.length - LIST_OFFSET;
  if (listBytes < 0 || listBytes % LISTED_BYTES !== 0 || content[1] !== PREFIX[1]) return undefined;
  let at = POSITION_OFFSET;
  for (let entry = LIST_OFFSET; entry < content.length; entry += LISTED_BYTES)
    if (readNumber(content, entry) === tag) at = entry + NUMBER_BYTES;
  return { after: readNumber(content, at), has: readNumber(content, at + NUMBER_BYTES) };
}

function writeNumber(frame: Buffer, value: number, at: number): number {
  return frame.writeUIntBE(value, at, NUMBER_BYTES);
}

function readNumber(bytes: Uint8Array, at: number): number {
  let value = 0;
  for (let index = 0; index < NUMBER_BYTES; index += 1) value = value * 256 + (bytes[at + index] as number);
  return value;
}
