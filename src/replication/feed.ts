import type { ByteBudget } from "../kernel/byte-budget.ts";
import { HELD_OPERATIONS, RETRY_MS } from "./limits.ts";
import type { SnapshotChunk, Written } from "./messages.ts";

/** The actions that a feed can take. They are called synchronously, within the step. */
export interface FeedPort<Op> {
  apply(sequence: number, operation: Op): void;
  /** Replaces all entries of the owner with a snapshot. */
  reset(entries: readonly Written<Op>[]): void;
  /** Adds one part of a snapshot to the owner's entries. */
  extend(entries: readonly Written<Op>[], isLast: boolean): void;
  /** Asks the owner for the operations after `position`, or for a snapshot. */
  ask(position: number, snapshot: boolean): void;
  askMore(snapshot: number, next: number): void;
  digest(): number;
  memoryOf(operation: Op): number;
  /** Returns the table's existing copy of a snapshot entry if there is one, and otherwise the entry itself. */
  deduplicate(entry: Written<Op>): Written<Op>;
  count(what: "gaps" | "repairs" | "snapshots" | "digestMismatches" | "heldDropped"): void;
}

interface Arriving<Op> {
  readonly id: number;
  readonly upTo: number;
  /** The entries received so far. Undefined if the tables had nothing from the owner, so each part is applied on arrival. */
  readonly entries: Written<Op>[] | undefined;
  next: number;
}

/** A batch of operations that arrived out of order. */
interface Held<Op> {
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
  #arriving: Arriving<Op> | undefined;
  /** True if the tables may contain entries from the owner. */
  #knowsSome = false;
  #held: Held<Op>[] = [];
  #heldCount = 0;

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
    if (first > this.#position + 1 || this.#arriving !== undefined) {
      this.#hold(first, operations);
      if (this.#askedAtMs === undefined && this.#arriving === undefined) {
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
    this.#release(nowMs);
  }

  chunk(chunk: SnapshotChunk<Op>, nowMs: number): void {
    if (chunk.upTo < this.#position) return;
    if (this.#arriving?.id !== chunk.id) {
      if (chunk.index !== 0) return;
      const entries = this.#knowsSome ? [] : undefined;
      this.#arriving = { id: chunk.id, upTo: chunk.upTo, entries, next: 0 };
    }
    const arriving = this.#arriving;
    if (chunk.index !== arriving.next) return;
    arriving.next += 1;
    this.#askedAtMs = nowMs;
    // Apply in parts where possible. A large table takes seconds to apply, and a node that blocks that long is declared down.
    if (arriving.entries === undefined) this.#extend(arriving, chunk);
    else for (const entry of chunk.entries) arriving.entries.push(this.#port.deduplicate(entry));
    if (chunk.last) this.#finishSnapshot(arriving, nowMs);
    else if (chunk.pause) this.#port.askMore(arriving.id, arriving.next);
  }

  /** Compares the log position and table digest in the owner's heartbeat with this node's, and requests a repair if needed. */
  beat(position: number, digest: number, nowMs: number): void {
    if (this.#askedAtMs !== undefined || this.#arriving !== undefined) return;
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
    if (this.#arriving === undefined) this.#port.ask(this.#position, this.#askedForSnapshot);
    else this.#port.askMore(this.#arriving.id, this.#arriving.next);
  }

  /** Releases the buffered operations when the owner goes down. */
  close(): void {
    for (const { bytes } of this.#held.splice(0)) this.#budget.release(bytes);
  }

  #ask(snapshot: boolean, nowMs: number): void {
    this.#askedAtMs = nowMs;
    this.#askedForSnapshot = snapshot;
    this.#port.ask(this.#position, snapshot);
  }

  #applyFrom(first: number, operations: readonly Op[]): void {
    if (operations.length > 0) this.#knowsSome = true;
    for (let index = Math.max(0, this.#position + 1 - first); index < operations.length; index += 1) {
      this.#position = first + index;
      this.#port.apply(this.#position, operations[index] as Op);
    }
  }

  #hold(first: number, operations: readonly Op[]): void {
    if (operations.length === 0) return;
    const bytes = operations.reduce((sum, operation) => sum + this.#port.memoryOf(operation), 0);
    if (this.#heldCount + operations.length > HELD_OPERATIONS || !this.#budget.hasRoom(bytes)) {
      this.#port.count("heldDropped");
      return;
    }
    this.#held.push({ first, operations, bytes });
    this.#budget.take(bytes);
    this.#heldCount += operations.length;
  }

  /** Applies the buffered operations that are now in sequence, and requests any that are still missing. */
  #release(nowMs: number): void {
    if (this.#held.length === 0) return;
    this.#held.sort((left, right) => left.first - right.first);
    let used = 0;
    for (const run of this.#held) {
      if (run.first > this.#position + 1) break;
      this.#applyFrom(run.first, run.operations);
      this.#heldCount -= run.operations.length;
      this.#budget.release(run.bytes);
      used += 1;
    }
    this.#held = this.#held.slice(used);
    if (this.#held.length > 0 && this.#askedAtMs === undefined) this.#ask(false, nowMs);
  }

  #extend({ upTo }: Arriving<Op>, { entries, last }: SnapshotChunk<Op>): void {
    this.#knowsSome = true;
    if (last) this.#position = upTo;
    this.#port.extend(entries, last);
  }

  #finishSnapshot(arriving: Arriving<Op>, nowMs: number): void {
    this.#arriving = undefined;
    this.#askedAtMs = undefined;
    this.#askedForSnapshot = false;
    this.#synced = true;
    this.#position = arriving.upTo;
    this.#port.count("snapshots");
    if (arriving.entries !== undefined) this.#port.reset(arriving.entries);
    this.#release(nowMs);
  }
}
