import type { NodeId } from "../kernel/ids.ts";
import { BYTES_PER_MESSAGE, MESSAGES_PER_ANSWER, SNAPSHOT_IDLE_MS, SNAPSHOTS_SERVED } from "./limits.ts";
import type { Written } from "./messages.ts";
import type { ReplicationPort } from "./replication.ts";

/** The own entries at one log position, on their way to one node. */
interface Served<Op> {
  readonly id: number;
  readonly upTo: number;
  readonly entries: readonly Written<Op>[];
  /** Where chunk number `i` starts, known for all chunks made so far. */
  readonly starts: number[];
  /** What the receiver asks for when it has read half of the latest answer, and what it is sent then. */
  half: number;
  next: number;
  usedAtMs: number;
}

/** Sends snapshots of this node's own entries, a few chunks at a time, as the receivers ask for them. */
export class SnapshotServer<Op> {
  readonly #scope: string;
  readonly #port: ReplicationPort<Op>;
  readonly #operationsPerMessage: number;
  readonly #served = new Map<NodeId, Served<Op>>();
  #lastId = 0;

  constructor(scope: string, port: ReplicationPort<Op>, operationsPerMessage: number) {
    this.#scope = scope;
    this.#port = port;
    this.#operationsPerMessage = operationsPerMessage;
  }

  begin(to: NodeId, upTo: number, nowMs: number): void {
    const running = this.#served.get(to);
    // A repeated question while one of the same state is under way is answered by going on with that one.
    if (running !== undefined && running.upTo === upTo) {
      this.#sendFrom(to, running, 0, nowMs);
      return;
    }
    if (running === undefined && this.#served.size >= SNAPSHOTS_SERVED) return;
    this.#lastId += 1;
    const served = {
      id: this.#lastId,
      upTo,
      entries: this.#port.ownEntries(),
      starts: [0],
      half: 0,
      next: 0,
      usedAtMs: nowMs,
    };
    this.#served.set(to, served);
    this.#sendFrom(to, served, 0, nowMs);
  }

  /** Whether this is what was not sent yet. */
  isNext(to: NodeId, id: number, next: number): boolean {
    const served = this.#served.get(to);
    return served?.id === id && whatFollows(served, next) === served.starts.length - 1;
  }

  /** False when that snapshot is not held any more. */
  more(to: NodeId, id: number, next: number, nowMs: number): boolean {
    const served = this.#served.get(to);
    if (served === undefined || served.id !== id || next >= served.starts.length) return false;
    this.#sendFrom(to, served, whatFollows(served, next), nowMs);
    return true;
  }

  drop(to: NodeId): void {
    this.#served.delete(to);
  }

  tick(nowMs: number): void {
    for (const [to, served] of this.#served) {
      if (nowMs >= served.usedAtMs + SNAPSHOT_IDLE_MS) this.#served.delete(to);
    }
  }

  #sendFrom(to: NodeId, served: Served<Op>, first: number, nowMs: number): void {
    served.usedAtMs = nowMs;
    const chunks = this.#chunksFrom(served, first);
    served.half = first + Math.ceil(chunks.length / 2);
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
        // Already here, so that the next answer is under way while the receiver reads the rest of this one.
        pause: !isEnd && index + 1 === served.half,
        entries,
      });
    }
    // Should some of it be lost, the receiver asks again, and gets a newer one.
    if (isEnd) this.#served.delete(to);
  }

  #chunksFrom({ entries, starts }: Served<Op>, first: number): readonly (readonly Written<Op>[])[] {
    const chunks: (readonly Written<Op>[])[] = [];
    for (let index = first; chunks.length < MESSAGES_PER_ANSWER; index += 1) {
      const start = starts[index];
      if (start === undefined) break;
      const chunk = this.#take(entries, start);
      chunks.push(chunk);
      const end = start + chunk.length;
      if (end < entries.length) starts[index + 1] = end;
    }
    return chunks;
  }

  /** As many as fit into one message. An entry makes its operation when that is read, so it is read once. */
  #take(entries: readonly Written<Op>[], start: number): readonly Written<Op>[] {
    const taken: Written<Op>[] = [];
    let size = 0;
    for (const { sequence, operation } of entries.slice(start, start + this.#operationsPerMessage)) {
      size += this.#port.sizeOf(operation);
      if (size > BYTES_PER_MESSAGE && taken.length > 0) break;
      taken.push({ sequence, operation });
    }
    return taken;
  }
}

/** A chunk that is asked for by another number was lost. */
function whatFollows({ half, next }: Served<unknown>, asked: number): number {
  return asked === half ? next : asked;
}
