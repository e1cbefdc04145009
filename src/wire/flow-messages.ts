import { hashText } from "../kernel/hash.ts";
import type { NodeId } from "../kernel/ids.ts";
import { defineMessages, list, type MessageOf, nat, tuple } from "./schema.ts";

/** A frame lists at most this many receivers. */
export const MAX_LISTED = 4_096;
/** The largest encoding of one listed receiver. */
export const LISTED_BYTES = 28;

/**
 * What a frame says about the link between its sender and one receiver, in sequence numbers of frames with user messages.
 *
 * - `after`: the receiver lacks a frame unless it has taken this one, or a later one. 0 says nothing.
 * - `has`: the sender has taken the receiver's frames up to this one.
 */
const position = { after: nat, has: nat };

/** The messages in `FLOW_FAMILY` segments. A `link` is alone in the last segment of its frame. */
export const flowMessages = defineMessages({
  ackRequest: [110, { position: nat }],
  /** The sender has read everything that was sent before the `ackRequest` with this position. */
  ack: [111, { position: nat }],
  /** The position holds for each receiver that `listed` does not name by its `tagOf`. */
  link: [112, { ...position, listed: list(tuple({ tag: nat, ...position }), MAX_LISTED) }],
  /** Asks for the frames after `has`. `seen` is the newest frame of any kind that has arrived, which dates the request. */
  missing: [113, { has: nat, seen: nat }],
});

export type FlowMessage = MessageOf<typeof flowMessages>;
export type LinkHeader = Extract<FlowMessage, { kind: "link" }>;
export type Listed = LinkHeader["listed"][number];

/** A hash of 48 bits that stands for a node in a list. Every receiver reads the whole list, and ids would take far longer. */
export function tagOf(node: NodeId): number {
  return hashText(node) * 0x1_0000 + (hashText(`.${node}`) & 0xffff);
}
