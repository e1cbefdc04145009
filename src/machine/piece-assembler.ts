import { MalformedError } from "../kernel/errors/malformed.ts";
import type { NodeId } from "../kernel/ids.ts";
import { type Gauges, sumOf } from "../kernel/telemetry/gauges.ts";
import { MAX_SPLIT_MESSAGE_BYTES, PIECE_OVERHEAD_BYTES, type Piece } from "../wire/pieces.ts";
import { type ClusterMessage, clusterMessages } from "./protocol.ts";

/** Maximum bytes of incomplete messages, over all senders. Beyond this, the oldest incomplete message is dropped. */
const MAX_INCOMPLETE_BYTES = 2 * MAX_SPLIT_MESSAGE_BYTES;

interface IncompleteMessage {
  readonly message: number;
  readonly count: number;
  readonly contents: Uint8Array[];
  bytes: number;
}

/**
 * Reassembles large messages that were sent in pieces, one per sender. A message with a missing piece is dropped, and is
 * requested again like any other message that the bus lost.
 */
export class PieceAssembler {
  /** Incomplete messages by sender, oldest first. */
  readonly #incomplete = new Map<NodeId, IncompleteMessage>();
  #bytes = 0;
  #malformed = 0;

  get counts(): Readonly<Record<string, number>> {
    return { unfinished: this.#incomplete.size, bytes: this.#bytes, malformed: this.#malformed };
  }

  /** Adds a piece. Returns the decoded messages if it was the last piece, and otherwise an empty list. */
  take(from: NodeId, piece: Piece): readonly Exclude<ClusterMessage, Piece>[] {
    const whole = this.add(from, piece);
    return whole === undefined ? [] : this.#read(whole);
  }

  /** Adds a piece. Returns the whole encoded message if it was the last piece. */
  add(from: NodeId, piece: Piece): Uint8Array | undefined {
    if (piece.index === 0) this.#begin(from, piece);
    const arriving = this.#incomplete.get(from);
    if (arriving?.message !== piece.message || arriving.contents.length !== piece.index) return undefined;
    const bytes = piece.content.length + PIECE_OVERHEAD_BYTES;
    arriving.contents.push(piece.content.slice());
    arriving.bytes += bytes;
    this.#bytes += bytes;
    if (arriving.contents.length >= arriving.count) {
      this.drop(from);
      return Buffer.concat(arriving.contents);
    }
    for (const [sender] of this.#incomplete) {
      if (this.#bytes <= MAX_INCOMPLETE_BYTES) break;
      this.drop(sender);
    }
    return undefined;
  }

  /** Discards the sender's incomplete message. */
  drop(from: NodeId): void {
    this.#bytes -= this.#incomplete.get(from)?.bytes ?? 0;
    this.#incomplete.delete(from);
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ pieceBytes: this.#bytes });
    gauges.holds({ pieceBytes: sumOf(this.#incomplete.values(), ({ bytes }) => bytes) });
  }

  #begin(from: NodeId, { count, message }: Piece): void {
    this.drop(from);
    this.#incomplete.set(from, { message, count, contents: [], bytes: 0 });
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
