import { bytes, defineMessages, nat, type UnionOf, type Variants } from "./schema.ts";

/**
 * A state message that exceeds the bus's payload limit is sent in pieces. This way, entries that a node has accepted still reach
 * all nodes after the limit has shrunk. Otherwise one oversized entry would block all later entries of its node, and keep new
 * nodes from joining.
 */
export const pieceMessages = {
  /** Part `index` of `count` of the sender's split message number `message`. Pieces arrive in order. */
  piece: [110, { message: nat, index: nat, count: nat, content: bytes }],
} as const satisfies Variants;

export type Piece = UnionOf<typeof pieceMessages>;

/** Maximum size of a piece apart from its content: type codes, lengths and three numbers. */
export const PIECE_OVERHEAD_BYTES = 40;

/** Minimum content per piece. Less is not worth a frame, and such a low payload limit must be reported instead. */
const MIN_CONTENT_BYTES = 64;

/**
 * The largest message that can be sent in pieces. One entry takes little more than `limits.metadataBytes` (at most 1 MiB), but
 * the verdict of a clash contains the metadata of all its holders.
 */
export const MAX_SPLIT_MESSAGE_BYTES = 32 * 1024 * 1024;

const { encode } = defineMessages(pieceMessages);

/**
 * Splits an encoded message into encoded pieces.
 *
 * @param number an id that the sender has not used before
 * @param maxPieceBytes the maximum size of each piece
 * @returns an empty list if the message is too large or `maxPieceBytes` is too small
 */
export function splitIntoPieces(
  message: Uint8Array,
  number: number,
  maxPieceBytes: number,
): readonly Uint8Array[] {
  const length = maxPieceBytes - PIECE_OVERHEAD_BYTES;
  if (length < MIN_CONTENT_BYTES || message.length > MAX_SPLIT_MESSAGE_BYTES) return [];
  const count = Math.ceil(message.length / length);
  return Array.from({ length: count }, (_, index) => {
    const content = message.subarray(index * length, (index + 1) * length);
    return encode({ kind: "piece", message: number, index, count, content });
  });
}
