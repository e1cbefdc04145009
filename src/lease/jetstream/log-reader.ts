import { MalformedError } from "../../kernel/malformed.ts";
import type { LeaseReply } from "../requests.ts";
import { decodeEntry, type LogEntry } from "./entry.ts";
import {
  BYTES_PER_SNAPSHOT,
  ENTRIES_PER_SNAPSHOT,
  ENTRIES_PER_URGENT_SNAPSHOT,
  MAX_BUFFERED,
  SNAPSHOTS_PER_ROOM,
} from "./limits.ts";
import { type LogMark, MarkHistory } from "./log-mark.ts";
import { epochReach, tokenReach } from "./reach.ts";
import type { LeaseReplica, LogPlace } from "./replica.ts";
import { type Snapshot, SnapshotAssembly, type WholeSnapshot } from "./snapshot.ts";

/** One message of the stream. */
export interface LogMessage extends LogPlace {
  readonly kind: "entry" | "part";
  readonly data: Uint8Array;
  /** The sequence number of the previous message, set if it is not `at - 1` because of a hole that all readers skip. */
  readonly follows?: number | undefined;
}

export type ReadResult =
  | { readonly kind: "applied"; readonly entry: LogEntry; readonly reply: LeaseReply | undefined }
  /** A `lost` note has reset the state. Nothing read earlier counts any more. */
  | { readonly kind: "restarted" }
  /**
   * The log has a new complete snapshot. `at` is the last entry covered by the previous snapshot, and everything before it can be
   * deleted. Later entries stay, so that slightly lagging readers can continue from their position.
   */
  | { readonly kind: "snapshot"; readonly at: number }
  /** There is nothing to act on, or nothing usable yet. */
  | { readonly kind: "none" }
  /** Unread entries have been deleted. A later snapshot exists, so the log must be read again from the start. */
  | { readonly kind: "gap" };

/** A decoded entry, its raw bytes, and its position in the stream. */
interface Written {
  readonly entry: LogEntry;
  readonly data: Uint8Array;
  readonly place: LogPlace;
}

/**
 * Applies the log to a replica, from the beginning or from a snapshot. A snapshot of the state at entry 100 appears some way
 * after entry 100, because other nodes keep writing while it is made. So entries are buffered from the first available one until
 * a complete snapshot supplies the state before them.
 *
 * Servers have been seen to keep different copies of one log, so the reader compares its log with the marks in other nodes'
 * entries and snapshots. It cannot tell which copy is right, and only reports that they differ (`isForked`).
 */
export class LogReader {
  readonly #replica: LeaseReplica;
  readonly #snapshots = new SnapshotAssembly();
  /** The stream's size limit in bytes. */
  room = Number.POSITIVE_INFINITY;
  readonly #first: number;
  /** The sequence number from which the log has been read without a gap. */
  #from: number;
  #position: number;
  #lastWrittenMs = 0;
  #isKnown: boolean;
  #buffer: Written[] = [];
  #snapshotAt = 0;
  #snapshotBytes = 0;
  /** How many more snapshots are needed before the last hole can be deleted. */
  #holeSnapshots = 0;
  /** Total size of the entries since the last snapshot, with and without the latest entry. */
  #entryBytes = 0;
  #entryBytesBefore = 0;
  readonly #marks = new MarkHistory();
  #isForked = false;
  #highestToken = 0;
  #highestEpoch = 0;

  /** @param first the sequence number of the stream's first message, or of its next one if it is empty */
  constructor(replica: LeaseReplica, first: number) {
    this.#replica = replica;
    this.#first = first;
    this.#from = first;
    this.#position = first - 1;
    this.#isKnown = first <= 1;
  }

  /** The last message that was read. */
  get last(): LogPlace {
    return { at: this.#position, writtenMs: this.#lastWrittenMs };
  }

  /** True if the replica has the full state, because the log was read from its beginning or from a snapshot. */
  get isKnown(): boolean {
    return this.#isKnown;
  }

  /** Identifies how much of the log the replica has applied. */
  get mark(): LogMark {
    return this.#marks.mark;
  }

  /** True if another node has read a different log since the last `lost` note, so this replica may disagree with the others. */
  get isForked(): boolean {
    return this.#isForked;
  }

  /** The highest token ever seen in the log, including tokens from before a `lost` note that did not know them. */
  get highestToken(): number {
    return Math.max(this.#highestToken, this.#replica.maxToken);
  }

  /** The highest token that a `lost` note may report now. */
  get tokenReach(): number {
    return tokenReach(this.#replica.maxToken);
  }

  /** The highest epoch ever seen in the log, even if its `lost` note is missing here. Capped at a plausible value. */
  get highestEpoch(): number {
    return this.#highestEpoch;
  }

  /** The last sequence number covered by a snapshot in the log, or 0 if there is no snapshot. */
  get snapshotAt(): number {
    return this.#snapshotAt;
  }

  /** True if the author of the last entry should write the next snapshot. All readers compute the same answer. */
  get isSnapshotDue(): boolean {
    // Snapshot sooner if there is a hole: nodes of an earlier version cannot skip it, and wait until it is deleted.
    const least = this.#holeSnapshots > 0 ? ENTRIES_PER_URGENT_SNAPSHOT : ENTRIES_PER_SNAPSHOT;
    const every = Math.max(least, 2 ** Math.ceil(Math.log2(2 * this.#replica.size + 1)));
    const bytes = Math.max(BYTES_PER_SNAPSHOT, 2 * this.#snapshotBytes);
    const everyBytes = Math.min(bytes, this.room / SNAPSHOTS_PER_ROOM);
    // Many entries may arrive before the first snapshot does. Trigger only one early snapshot: a second would truncate the log up
    // to the first, and any node that was briefly disconnected would have to start over.
    const from = this.#snapshotAt === 0 ? ENTRIES_PER_URGENT_SNAPSHOT : this.#snapshotAt;
    const isLong = (this.#position - from) % every === 0;
    // Trigger again only at each doubling of the size, because large entries come in bursts while the snapshot is in flight.
    const times = (bytes: number): number => Math.floor(Math.log2(Math.max(0.5, bytes / everyBytes)));
    const isLarge = times(this.#entryBytes) > times(this.#entryBytesBefore);
    return this.#isKnown && (isLong || isLarge);
  }

  /** Marks the log as forked, when evidence other than marks shows that this node has read something that others have not. */
  doubt(): void {
    this.#isForked = true;
  }

  /**
   * Call this when the whole log has been read and it has neither its beginning nor a snapshot. The missing state is unknown, so
   * the log is treated as forked until a node writes a `lost` note.
   * @returns false if the log was truncated during the read and must be read again
   */
  beginWithoutBeginning(): boolean {
    if (this.#from !== this.#first) return false;
    this.#isKnown = true;
    this.#isForked = true;
    this.#carryOutBuffered(0);
    return true;
  }

  snapshot(): Snapshot {
    return { at: this.#position, mark: this.mark, dump: this.#replica.dump() };
  }

  take(message: LogMessage): ReadResult {
    const { at, follows = at - 1, kind, writtenMs } = message;
    if (at <= this.#position) return { kind: "none" };
    if (follows > this.#position) {
      if (this.#isKnown) return { kind: "gap" };
      this.#from = at;
      this.#buffer = [];
    }
    if (follows < at - 1) this.#holeSnapshots = 2;
    this.#position = at;
    this.#lastWrittenMs = writtenMs;
    try {
      return kind === "part" ? this.#takePart(message) : this.#takeEntry(message);
    } catch (error) {
      // Another program has written to the stream. All readers skip such a message.
      if (error instanceof MalformedError) return { kind: "none" };
      throw error;
    }
  }

  #takeEntry({ at, data, writtenMs }: LogMessage): ReadResult {
    this.#entryBytesBefore = this.#entryBytes;
    this.#entryBytes += data.length;
    const written = { entry: decodeEntry(data), data, place: { at, writtenMs } };
    if (this.#isKnown) return this.#carryOut(written);
    if (this.#buffer.length >= MAX_BUFFERED) return { kind: "gap" };
    // Copy the data, because it is a view into a larger socket buffer.
    this.#buffer.push({ ...written, data: new Uint8Array(data) });
    return { kind: "none" };
  }

  #carryOut({ data, entry, place: { writtenMs } }: Written): ReadResult {
    const { configuration, mark, request } = entry;
    const marks = this.#marks;
    // An entry with a different configuration is refused, and its epochs are ignored.
    const isOurs = this.#replica.accepts(configuration);
    if (isOurs && request.kind === "lost" && request.maxToken > this.tokenReach) return { kind: "none" };
    if (isOurs) this.#learnEpochs(entry);
    if (isOurs && request.kind === "lost" && this.#isNext(request.epoch)) {
      this.#highestToken = this.highestToken;
      this.#isForked = false;
      marks.restart(request.epoch, data, writtenMs);
      this.#replica.restart(configuration, request);
      return { kind: "restarted" };
    }
    if (isOurs) this.#compare(mark);
    const isCurrent = mark.epoch === marks.mark.epoch;
    marks.extend(data, writtenMs);
    const reply = this.#replica.apply(entry, { at: marks.mark.count, writtenMs, isCurrent });
    return { kind: "applied", entry, reply };
  }

  #isNext(epoch: number): boolean {
    const own = this.#marks.mark.epoch;
    return epoch > own && epoch <= epochReach(own);
  }

  #learnEpochs({ mark, request }: LogEntry): void {
    const told = Math.max(mark.epoch, request.kind === "lost" ? request.epoch : 0);
    this.#highestEpoch = Math.max(this.#highestEpoch, Math.min(told, epochReach(this.#marks.mark.epoch)));
  }

  /** @returns true if the mark proves that its author has read the same log */
  #compare(mark: LogMark): boolean {
    const comparison = this.#marks.compare(mark);
    if (comparison === "different") this.#isForked = true;
    return comparison === "same";
  }

  #takePart({ data }: LogMessage): ReadResult {
    const snapshot = this.#snapshots.take(data);
    if (snapshot === undefined || snapshot.at < this.#snapshotAt) return { kind: "none" };
    if (!this.#isKnown) return this.#begin(snapshot);
    const { configuration } = snapshot.dump.data;
    if (configuration !== undefined && !this.#replica.accepts(configuration)) return { kind: "none" };
    // A snapshot from before a `lost` note is valid, but a reader could not start from it once that note is deleted, so ignore
    // it.
    if (!this.#compare(snapshot.mark)) return { kind: "none" };
    const before = this.#snapshotAt;
    this.#hasSnapshot(snapshot);
    return before === 0 ? { kind: "none" } : { kind: "snapshot", at: before };
  }

  #begin(snapshot: WholeSnapshot): ReadResult {
    const { at, dump, mark } = snapshot;
    if (at < this.#from - 1) return { kind: "none" };
    this.#replica.load(dump);
    this.#marks.load(mark);
    this.#highestEpoch = Math.max(this.#highestEpoch, mark.epoch);
    this.#isKnown = true;
    this.#hasSnapshot(snapshot);
    this.#carryOutBuffered(at);
    return { kind: "none" };
  }

  #hasSnapshot({ at, bytes }: WholeSnapshot): void {
    this.#snapshotAt = at;
    this.#snapshotBytes = bytes;
    this.#entryBytes = 0;
    this.#holeSnapshots = Math.max(0, this.#holeSnapshots - 1);
  }

  #carryOutBuffered(after: number): void {
    for (const written of this.#buffer) if (written.place.at > after) this.#carryOut(written);
    this.#buffer = [];
  }
}
