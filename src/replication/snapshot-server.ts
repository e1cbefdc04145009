import type { NodeId } from "../kernel/ids.ts";
import {
  BYTES_PER_MESSAGE,
  MAX_CONCURRENT_SNAPSHOTS,
  MESSAGES_PER_REPLY,
  SNAPSHOT_IDLE_MS,
} from "./limits.ts";
import type { SequencedOp } from "./messages.ts";
import type { ReplicationPort } from "./replication.ts";

/** A snapshot of this node's entries at one log position, being sent to one peer. */
interface OutgoingSnapshot<Op> {
  readonly id: number;
  readonly upTo: number;
  readonly entries: readonly SequencedOp<Op>[];
  /** Index of the first entry of each chunk, for the chunks built so far. */
  readonly starts: number[];
  /** Halfway through a batch, the receiver requests chunk `halfwayChunk`. It is then sent the next batch, which starts at `next`. */
  halfwayChunk: number;
  next: number;
  usedAtMs: number;
}

/** Sends snapshots of this node's entries in batches of a few chunks, as the receivers request them. */
export class SnapshotServer<Op> {
  readonly #scope: string;
  readonly #port: ReplicationPort<Op>;
  readonly #operationsPerMessage: number;
  readonly #outgoing = new Map<NodeId, OutgoingSnapshot<Op>>();
  #lastId = 0;

  constructor(scope: string, port: ReplicationPort<Op>, operationsPerMessage: number) {
    this.#scope = scope;
    this.#port = port;
    this.#operationsPerMessage = operationsPerMessage;
  }

  begin(to: NodeId, upTo: number, nowMs: number): void {
    const running = this.#outgoing.get(to);
    // If a snapshot of the same position is already in progress, resend it instead of building a new one.
    if (running !== undefined && running.upTo === upTo) {
      this.#sendFrom(to, running, 0, nowMs);
      return;
    }
    if (running === undefined && this.#outgoing.size >= MAX_CONCURRENT_SNAPSHOTS) return;
    this.#lastId += 1;
    const served = {
      id: this.#lastId,
      upTo,
      entries: this.#port.ownEntries(),
      starts: [0],
      halfwayChunk: 0,
      next: 0,
      usedAtMs: nowMs,
    };
    this.#outgoing.set(to, served);
    this.#sendFrom(to, served, 0, nowMs);
  }

  /** True if the request is for chunks that have not been sent yet, rather than a retry. */
  isNext(to: NodeId, id: number, next: number): boolean {
    const served = this.#outgoing.get(to);
    return served?.id === id && nextChunkToSend(served, next) === served.starts.length - 1;
  }

  /** Sends the next batch of chunks. Returns false if the snapshot is no longer available. */
  sendMore(to: NodeId, id: number, next: number, nowMs: number): boolean {
    const served = this.#outgoing.get(to);
    if (served === undefined || served.id !== id || next >= served.starts.length) return false;
    this.#sendFrom(to, served, nextChunkToSend(served, next), nowMs);
    return true;
  }

  drop(to: NodeId): void {
    this.#outgoing.delete(to);
  }

  tick(nowMs: number): void {
    for (const [to, served] of this.#outgoing) {
      if (nowMs >= served.usedAtMs + SNAPSHOT_IDLE_MS) this.#outgoing.delete(to);
    }
  }

  #sendFrom(to: NodeId, served: OutgoingSnapshot<Op>, first: number, nowMs: number): void {
    served.usedAtMs = nowMs;
    const chunks = this.#chunksFrom(served, first);
    served.halfwayChunk = first + Math.ceil(chunks.length / 2);
    served.next = first + chunks.length;
    const isEnd = served.starts[served.next] === undefined;
    for (const [at, entries] of chunks.entries()) {
      const index = first + at;
      this.#port.send(to, {
        kind: "snapshot",
        scope: this.#scope,
        id: served.id,
        upTo: served.upTo,
        index,
        last: isEnd && index + 1 === served.next,
        // Have the receiver ask at the halfway point, so that the next batch is in flight while it reads the rest of this one.
        pause: !isEnd && index + 1 === served.halfwayChunk,
        entries,
      });
    }
    // If a chunk is lost, the receiver asks again and gets a new snapshot.
    if (isEnd) this.#outgoing.delete(to);
  }

  #chunksFrom(
    { entries, starts }: OutgoingSnapshot<Op>,
    first: number,
  ): readonly (readonly SequencedOp<Op>[])[] {
    const chunks: (readonly SequencedOp<Op>[])[] = [];
    for (let index = first; chunks.length < MESSAGES_PER_REPLY; index += 1) {
      const start = starts[index];
      if (start === undefined) break;
      const chunk = this.#take(entries, start);
      chunks.push(chunk);
      const end = start + chunk.length;
      if (end < entries.length) starts[index + 1] = end;
    }
    return chunks;
  }

  /** Returns as many entries as fit into one message. `operation` is a getter that builds an object, so it is read only once. */
  #take(entries: readonly SequencedOp<Op>[], start: number): readonly SequencedOp<Op>[] {
    const taken: SequencedOp<Op>[] = [];
    let size = 0;
    for (const { sequence, operation } of entries.slice(start, start + this.#operationsPerMessage)) {
      size += this.#port.sizeOf(operation);
      if (size > BYTES_PER_MESSAGE && taken.length > 0) break;
      taken.push({ sequence, operation });
    }
    return taken;
  }
}

/** Returns the chunk to send next. A request for any chunk other than `halfwayChunk` means that this chunk was lost. */
function nextChunkToSend({ halfwayChunk: half, next }: OutgoingSnapshot<unknown>, requested: number): number {
  return requested === half ? next : requested;
}
