import type { ByteBudget } from "../kernel/byte-budget.ts";
import type { Gauges } from "../kernel/gauges.ts";
import { MAX_BUFFERED_OPERATIONS, RETRY_MS } from "./limits.ts";
import type { SequencedOp, SnapshotChunk } from "./messages.ts";

/** The actions that a feed can take. They are called synchronously, within the step. */
export interface FeedPort<Op> {
  apply(sequence: number, operation: Op): void;
  /** Replaces all entries of the owner with a snapshot. */
  reset(entries: readonly SequencedOp<Op>[]): void;
  /** Adds one part of a snapshot to the owner's entries. */
  applySnapshotPart(entries: readonly SequencedOp<Op>[], isLast: boolean): void;
  /** Asks the owner for the operations after `position`, or for a snapshot. */
  requestRepair(position: number, snapshot: boolean): void;
  requestMoreChunks(snapshot: number, next: number): void;
  digest(): number;
  memoryOf(operation: Op): number;
  /** Returns the table's existing copy of a snapshot entry if there is one, and otherwise the entry itself. */
  deduplicate(entry: SequencedOp<Op>): SequencedOp<Op>;
  count(what: "gaps" | "repairs" | "snapshots" | "digestMismatches" | "heldDropped"): void;
}

interface IncomingSnapshot<Op> {
  readonly id: number;
  readonly upTo: number;
  /** The entries received so far. Undefined if the tables had nothing from the owner, so each part is applied on arrival. */
  readonly entries: SequencedOp<Op>[] | undefined;
  next: number;
}

/** A batch of operations that arrived out of order. */
interface BufferedBatch<Op> {
  readonly first: number;
  readonly operations: readonly Op[];
  readonly bytes: number;
}

/**
 * Follows another node's log in one scope, and applies its operations in order and exactly once. The bus loses messages silently,
 * so the feed asks the owner for repairs on a gap, a heartbeat with a later position, or a digest mismatch.
 */
export class Feed<Op> {
  readonly #port: FeedPort<Op>;
  readonly #budget: ByteBudget;
  #position = 0;
  #synced = false;
  #askedAtMs: number | undefined;
  #askedForSnapshot = false;
  #incomingSnapshot: IncomingSnapshot<Op> | undefined;
  /** True if the tables may contain entries from the owner. */
  #hasEntries = false;
  #buffered: BufferedBatch<Op>[] = [];
  #bufferedCount = 0;

  /** @param budget limits the memory of operations buffered behind a gap */
  constructor(port: FeedPort<Op>, budget: ByteBudget) {
    this.#budget = budget;
    this.#port = port;
  }

  /** Sequence number of the last applied operation. */
  get position(): number {
    return this.#position;
  }

  /** True once the owner has replied. Until then, an empty table does not mean that the owner has no entries. */
  get synced(): boolean {
    return this.#synced;
  }

  /** Requests the existing entries of an owner that has come up or returned. */
  begin(nowMs: number): void {
    this.#ask(false, nowMs);
  }

  /** @param answer true if the operations are a reply to a request, rather than a broadcast */
  operations(first: number, operations: readonly Op[], answer: boolean, nowMs: number): void {
    const next = first + operations.length;
    if (first > this.#position + 1 || this.#incomingSnapshot !== undefined) {
      this.#buffer(first, operations);
      if (this.#askedAtMs === undefined && this.#incomingSnapshot === undefined) {
        this.#port.count("gaps");
        this.#ask(false, nowMs);
      }
      return;
    }
    this.#applyFrom(first, operations);
    if (answer && !this.#askedForSnapshot) {
      // A reply has a limited size. Anything still missing shows up as a gap or in a heartbeat.
      this.#synced = true;
      this.#askedAtMs = undefined;
      if (operations.length > 0 && next > first) this.#port.count("repairs");
    }
    this.#applyBuffered(nowMs);
  }

  chunk(chunk: SnapshotChunk<Op>, nowMs: number): void {
    if (chunk.upTo < this.#position) return;
    if (this.#incomingSnapshot?.id !== chunk.id) {
      if (chunk.index !== 0) return;
      const entries = this.#hasEntries ? [] : undefined;
      this.#incomingSnapshot = { id: chunk.id, upTo: chunk.upTo, entries, next: 0 };
    }
    const arriving = this.#incomingSnapshot;
    if (chunk.index !== arriving.next) return;
    arriving.next += 1;
    this.#askedAtMs = nowMs;
    // Apply in parts where possible. A large table takes seconds to apply, and a node that blocks that long is declared down.
    if (arriving.entries === undefined) this.#applySnapshotPart(arriving, chunk);
    else for (const entry of chunk.entries) arriving.entries.push(this.#port.deduplicate(entry));
    if (chunk.last) this.#finishSnapshot(arriving, nowMs);
    else if (chunk.pause) this.#port.requestMoreChunks(arriving.id, arriving.next);
  }

  /** Compares the log position and table digest in the owner's heartbeat with this node's, and requests a repair if needed. */
  beat(position: number, digest: number, nowMs: number): void {
    if (this.#askedAtMs !== undefined || this.#incomingSnapshot !== undefined) return;
    if (position > this.#position) {
      this.#port.count("gaps");
      this.#ask(false, nowMs);
    } else if (position === this.#position && digest !== this.#port.digest()) {
      this.#port.count("digestMismatches");
      this.#ask(true, nowMs);
    }
  }

  tick(nowMs: number): void {
    if (this.#askedAtMs === undefined || nowMs < this.#askedAtMs + RETRY_MS) return;
    this.#askedAtMs = nowMs;
    if (this.#incomingSnapshot === undefined)
      this.#port.requestRepair(this.#position, this.#askedForSnapshot);
    else this.#port.requestMoreChunks(this.#incomingSnapshot.id, this.#incomingSnapshot.next);
  }

  /** Releases the buffered operations when the owner goes down. */
  close(): void {
    for (const { bytes } of this.#buffered.splice(0)) this.#budget.release(bytes);
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ gapOperations: this.#bufferedCount });
    for (const { bytes, operations } of this.#buffered)
      gauges.holds({ gapBytes: bytes, gapOperations: operations.length });
  }

  #ask(snapshot: boolean, nowMs: number): void {
    this.#askedAtMs = nowMs;
    this.#askedForSnapshot = snapshot;
    this.#port.requestRepair(this.#position, snapshot);
  }

  #applyFrom(first: number, operations: readonly Op[]): void {
    if (operations.length > 0) this.#hasEntries = true;
    for (let index = Math.max(0, this.#position + 1 - first); index < operations.length; index += 1) {
      this.#position = first + index;
      this.#port.apply(this.#position, operations[index] as Op);
    }
  }

  #buffer(first: number, operations: readonly Op[]): void {
    if (operations.length === 0) return;
    const bytes = operations.reduce((sum, operation) => sum + this.#port.memoryOf(operation), 0);
    if (this.#bufferedCount + operations.length > MAX_BUFFERED_OPERATIONS || !this.#budget.hasRoom(bytes)) {
      this.#port.count("heldDropped");
      return;
    }
    this.#buffered.push({ first, operations, bytes });
    this.#budget.take(bytes);
    this.#bufferedCount += operations.length;
  }

  /** Applies the buffered operations that are now in sequence, and requests any that are still missing. */
  #applyBuffered(nowMs: number): void {
    if (this.#buffered.length === 0) return;
    this.#buffered.sort((left, right) => left.first - right.first);
    let used = 0;
    for (const run of this.#buffered) {
      if (run.first > this.#position + 1) break;
      this.#applyFrom(run.first, run.operations);
      this.#bufferedCount -= run.operations.length;
      this.#budget.release(run.bytes);
      used += 1;
    }
    this.#buffered = this.#buffered.slice(used);
    if (this.#buffered.length > 0 && this.#askedAtMs === undefined) this.#ask(false, nowMs);
  }

  #applySnapshotPart({ upTo }: IncomingSnapshot<Op>, { entries, last }: SnapshotChunk<Op>): void {
    this.#hasEntries = true;
    if (last) this.#position = upTo;
    this.#port.applySnapshotPart(entries, last);
  }

  #finishSnapshot(arriving: IncomingSnapshot<Op>, nowMs: number): void {
    this.#incomingSnapshot = undefined;
    this.#askedAtMs = undefined;
    this.#askedForSnapshot = false;
    this.#synced = true;
    this.#position = arriving.upTo;
    this.#port.count("snapshots");
    if (arriving.entries !== undefined) this.#port.reset(arriving.entries);
    this.#applyBuffered(nowMs);
  }
}
