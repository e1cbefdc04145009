import type { NodeId } from "../kernel/ids.ts";
import {
  BYTES_PER_MESSAGE,
  FIRST_CHUNK_BYTES,
  MAX_CONCURRENT_SNAPSHOTS,
  MESSAGES_PER_REPLY,
  SNAPSHOT_IDLE_MS,
  SNAPSHOT_KEPT_MS,
} from "./limits.ts";
import type { SequencedOp, SnapshotChunk, TableKeys } from "./messages.ts";
import type { ReplicationPort } from "./port.ts";
import { SentReply } from "./sent-reply.ts";

interface SentChunk<Op> {
  readonly chunk: SnapshotChunk<Op>;
  readonly bytes: number;
}

/** A snapshot of this node's entries at one log position, being sent to one peer. */
interface OutgoingSnapshot<Op> {
  readonly id: number;
  readonly upTo: number;
  /** Emptied when the last chunk has been sent. */
  entries: readonly SequencedOp<Op>[];
  nextEntry: number;
  nextChunk: number;
  /** The next batch is sent when the receiver has this many chunks. Infinity after the last batch. */
  resumeAt: number;
  /** The chunks that may have to be sent again: at most one and a half batches. */
  unconfirmed: SentChunk<Op>[];
  readonly reply: SentReply;
  usedAtMs: number;
}

/**
 * Sends snapshots of this node's entries: a small first chunk, then batches of a few chunks as the receiver requests them. A
 * snapshot is remembered after its last chunk, so that a late request does not start another.
 */
export class SnapshotServer<Op> {
  /** The peers that want only some entries. This outlasts a snapshot, because `snapshotMore` can start another. */
  readonly only = new Map<NodeId, TableKeys>();
  readonly #scope: string;
  readonly #port: ReplicationPort<Op>;
  readonly #operationsPerMessage: number;
  readonly #roundTripMs: (node: NodeId) => number;
  /** Least recently used first. */
  readonly #outgoing = new Map<NodeId, OutgoingSnapshot<Op>>();
  /** The receivers of snapshots that hold more entries than one batch can. */
  readonly #large = new Set<NodeId>();
  /** Peers that asked while `#large` was full, oldest first. Their retries back off, and would leave free places unused. */
  readonly #waiting = new Set<NodeId>();
  #lastId = 0;

  constructor(
    scope: string,
    port: ReplicationPort<Op>,
    operationsPerMessage: number,
    roundTripMs: (node: NodeId) => number,
  ) {
    this.#scope = scope;
    this.#port = port;
    this.#operationsPerMessage = operationsPerMessage;
    this.#roundTripMs = roundTripMs;
  }

  /** Handles a request for a snapshot. Returns false if it was ignored. */
  begin(to: NodeId, upTo: number, nowMs: number): boolean {
    const running = this.#outgoing.get(to);
    if (running !== undefined) {
      if (!this.#takeRepeat(to, running, nowMs)) return false;
      if (running.upTo === upTo && running.reply.confirmed === 0) return this.#repeat(to, running, nowMs);
      this.drop(to);
    }
    if (!this.#makeRoom(nowMs)) {
      this.#waiting.add(to);
      return false;
    }
    this.#waiting.delete(to);
    this.#lastId += 1;
    const served: OutgoingSnapshot<Op> = {
      id: this.#lastId,
      upTo,
      entries: this.#port.ownEntries(this.only.get(to)),
      nextEntry: 0,
      nextChunk: 0,
      resumeAt: 0,
      unconfirmed: [],
      reply: new SentReply(0, nowMs),
      usedAtMs: nowMs,
    };
    this.#outgoing.set(to, served);
    if (served.entries.length > MESSAGES_PER_REPLY * this.#operationsPerMessage) this.#large.add(to);
    this.#sendBatch(to, served, 1, FIRST_CHUNK_BYTES);
    return true;
  }

  /** Removes and returns the peer that has waited longest, if there is room for its snapshot now. */
  takeWaiting(nowMs: number): NodeId | undefined {
    const [next] = this.#waiting;
    if (next === undefined || !this.#makeRoom(nowMs)) return undefined;
    this.#waiting.delete(next);
    return next;
  }

  has(to: NodeId): boolean {
    return this.#outgoing.has(to);
  }

  /** Handles a request for the chunks from `next` on. Returns false if it was ignored. */
  sendMore(to: NodeId, id: number, next: number, nowMs: number): boolean {
    const served = this.#outgoing.get(to);
    if (served === undefined) return false;
    // A receiver that names another snapshot has not seen the first chunk of this one.
    const received = id === served.id ? next : 0;
    if (received < served.reply.confirmed || received > served.nextChunk) return false;
    if (!served.reply.confirm(received, nowMs))
      return this.#takeRepeat(to, served, nowMs) && this.#repeat(to, served, nowMs);
    this.#touch(to, served, nowMs);
    served.unconfirmed = served.unconfirmed.filter(({ chunk }) => chunk.index >= received);
    if (received >= served.resumeAt) this.#sendBatch(to, served, MESSAGES_PER_REPLY, BYTES_PER_MESSAGE);
    return true;
  }

  /** Forgets the peer's snapshot if the peer has applied the log that far. */
  reached(to: NodeId, position: number): void {
    const served = this.#outgoing.get(to);
    if (served !== undefined && position >= served.upTo) this.drop(to);
  }

  drop(to: NodeId): void {
    this.#outgoing.delete(to);
    this.#large.delete(to);
    this.#waiting.delete(to);
  }

  tick(nowMs: number): void {
    for (const [to, served] of this.#outgoing) {
      if (nowMs < served.usedAtMs + SNAPSHOT_KEPT_MS) return;
      this.drop(to);
    }
  }

  /** Drops an idle snapshot if the limit is reached. Returns false if all are in use. */
  #makeRoom(nowMs: number): boolean {
    if (this.#large.size < MAX_CONCURRENT_SNAPSHOTS) return true;
    for (const to of this.#large) {
      if (nowMs < (this.#outgoing.get(to)?.usedAtMs ?? 0) + SNAPSHOT_IDLE_MS) continue;
      this.drop(to);
      return true;
    }
    return false;
  }

  #touch(to: NodeId, served: OutgoingSnapshot<Op>, nowMs: number): void {
    served.usedAtMs = nowMs;
    this.#outgoing.delete(to);
    this.#outgoing.set(to, served);
  }

  #takeRepeat(to: NodeId, { reply, unconfirmed }: OutgoingSnapshot<Op>, nowMs: number): boolean {
    const bytes = unconfirmed.reduce((sum, sent) => sum + sent.bytes, 0);
    return reply.takeRepeat(bytes, this.#roundTripMs(to), nowMs);
  }

  #repeat(to: NodeId, served: OutgoingSnapshot<Op>, nowMs: number): true {
    this.#touch(to, served, nowMs);
    for (const { chunk } of served.unconfirmed) this.#send(to, chunk);
    return true;
  }

  #sendBatch(to: NodeId, served: OutgoingSnapshot<Op>, chunks: number, bytesPerChunk: number): void {
    const { id, upTo } = served;
    const parts = [this.#take(served, bytesPerChunk)];
    while (parts.length < chunks && served.nextEntry < served.entries.length)
      parts.push(this.#take(served, bytesPerChunk));
    const isEnd = served.nextEntry === served.entries.length;
    // Have the receiver ask at the halfway point, so that the next batch is in flight while it reads the rest of this one.
    served.resumeAt = isEnd ? Number.POSITIVE_INFINITY : served.nextChunk + Math.ceil(parts.length / 2);
    for (const [at, { bytes, entries }] of parts.entries()) {
      const index = served.nextChunk;
      served.nextChunk += 1;
      const last = isEnd && at === parts.length - 1;
      const chunk = { id, upTo, index, last, pause: served.nextChunk === served.resumeAt, entries };
      served.unconfirmed.push({ chunk, bytes });
      this.#send(to, chunk);
    }
    if (!isEnd) return;
    served.entries = [];
    this.#large.delete(to);
  }

  #send(to: NodeId, chunk: SnapshotChunk<Op>): void {
    this.#port.send(to, { kind: "snapshot", scope: this.#scope, ...chunk });
  }

  /** Takes as many entries as fit into one chunk. `operation` is a getter that builds an object, so it is read only once. */
  #take(served: OutgoingSnapshot<Op>, maxBytes: number) {
    const start = served.nextEntry;
    const entries: SequencedOp<Op>[] = [];
    let bytes = 0;
    for (const { sequence, operation } of served.entries.slice(start, start + this.#operationsPerMessage)) {
      const size = this.#port.sizeOf(operation);
      if (bytes + size > maxBytes && entries.length > 0) break;
      bytes += size;
      entries.push({ sequence, operation });
    }
    served.nextEntry = start + entries.length;
    return { entries, bytes };
  }
}
