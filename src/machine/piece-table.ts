import type { NodeId } from "../kernel/ids.ts";
import { MalformedError } from "../kernel/malformed.ts";
import { MOST_IN_PIECES_BYTES, PIECE_OVERHEAD_BYTES, type Piece } from "../wire/pieces.ts";
import { type ClusterMessage, clusterMessages } from "./protocol.ts";

/** Maximum bytes of incomplete messages, over all senders. Beyond this, the oldest incomplete message is dropped. */
const ARRIVING_BYTES = 2 * MOST_IN_PIECES_BYTES;

interface Arriving {
  readonly message: number;
  readonly count: number;
  readonly contents: Uint8Array[];
  bytes: number;
}

/**
 * Reassembles large messages that were sent in pieces, one per sender. A message with a missing piece is dropped, and is
 * requested again like any other message that the bus lost.
 */
export class PieceTable {
  /** Incomplete messages by sender, oldest first. */
  readonly #arriving = new Map<NodeId, Arriving>();
  #bytes = 0;
  #malformed = 0;

  get counts(): Readonly<Record<string, number>> {
    return { unfinished: this.#arriving.size, bytes: this.#bytes, malformed: this.#malformed };
  }

  /** Adds a piece. Returns the decoded messages if it was the last piece, and otherwise an empty list. */
  take(from: NodeId, piece: Piece): readonly Exclude<ClusterMessage, Piece>[] {
    if (piece.index === 0) this.#begin(from, piece);
    const arriving = this.#arriving.get(from);
    if (arriving?.message !== piece.message || arriving.contents.length !== piece.index) return [];
    const bytes = piece.content.length + PIECE_OVERHEAD_BYTES;
    arriving.contents.push(piece.content.slice());
    arriving.bytes += bytes;
    this.#bytes += bytes;
    if (arriving.contents.length >= arriving.count) {
      this.drop(from);
      return this.#read(Buffer.concat(arriving.contents));
    }
    for (const [sender] of this.#arriving) {
      if (this.#bytes <= ARRIVING_BYTES) break;
      this.drop(sender);
    }
    return [];
  }

  /** Discards the sender's incomplete message. */
  drop(from: NodeId): void {
    this.#bytes -= this.#arriving.get(from)?.bytes ?? 0;
    this.#arriving.delete(from);
  }

  #begin(from: NodeId, { count, message }: Piece): void {
    this.drop(from);
    this.#arriving.set(from, { message, count, contents: [], bytes: 0 });
  }

  #read(whole: Uint8Array): readonly Exclude<ClusterMessage, Piece>[] {
    try {
      // Pieces are never nested.
      return clusterMessages.decodeAll(whole).filter((message) => message.kind !== "piece");
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#malformed += 1;
      return [];
    }
  }
}
