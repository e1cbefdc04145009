import { addToDigest, removeFromDigest } from "../digest.ts";
import { MAX_EXITS_IN_FLIGHT, MAX_EXITS_ON_SLOW_PATH } from "../limits.ts";

/** Result of comparing a watcher's checksum with the watches recorded on this node. */
type CheckOutcome =
  | { readonly kind: "same" }
  /** The watcher has not received these exits yet. `first` is the sequence number of the first one. */
  | { readonly kind: "behind"; readonly first: number; readonly serials: readonly number[] }
  | { readonly kind: "different" };

/** An exit notification that was sent to the watcher. */
interface SentExit {
  readonly serial: number;
  /** False if the watcher's `unwatch` crossed the exit notification in flight. */
  isWatched: boolean;
  sentAtMs: number;
}

interface WatcherPath {
  nowMs(): number;
  roundTripMs(): number;
}

/** The live local processes that one other node watches. */
export class WatcherRecord {
  readonly serials = new Set<number>();
  /** When the watcher last sent a checksum or added a watch. */
  heardAtMs = 0;
  /** Requests for the full watch list since one last arrived, and the earliest time for the next. */
  resyncs = 0;
  resyncAfterMs = 0;
  readonly #path: WatcherPath;
  #digest = 0;
  /** Number of exit notifications sent to the watcher. */
  #sentCount = 0;
  /** Exits up to this number predate the last full watch list. Those that the list named are resent under new numbers. */
  #sentBeforeResync = 0;
  /** The last exit that the watcher had received at its latest check. */
  #confirmed = 0;
  /** The most recent exit notifications. The last one has number `#sentCount`. */
  #recent: SentExit[] = [];
  #trimAbove = 2 * MAX_EXITS_IN_FLIGHT;
  /** The latest notification for each process. A dead process can be watched again, and is then reported again. */
  #lastBySerial = new Map<number, SentExit>();
  #incoming: { next: number; readonly base: number; readonly serials: Set<number> } | undefined;

  constructor(path: WatcherPath) {
    this.#path = path;
  }

  add(serial: number): boolean {
    if (this.serials.has(serial)) return false;
    this.serials.add(serial);
    this.#digest = addToDigest(this.#digest, serial);
    return true;
  }

  remove(serial: number): boolean {
    if (!this.serials.delete(serial)) return false;
    this.#digest = removeFromDigest(this.#digest, serial);
    return true;
  }

  /** Records that the watcher removed a watch before it learned that the process had exited. */
  unwatchExited(serial: number): void {
    const sent = this.#lastBySerial.get(serial);
    if (sent !== undefined) sent.isWatched = false;
  }

  /** Assigns the next sequence numbers to these exits, and returns the first. */
  recordExits(serials: readonly number[]): number {
    const first = this.#sentCount + 1;
    this.#sentCount += serials.length;
    for (const serial of serials) {
      const sent = { serial, isWatched: true, sentAtMs: this.#path.nowMs() };
      this.#recent.push(sent);
      this.#lastBySerial.set(serial, sent);
    }
    // Trim in batches, because slicing an array is O(n).
    if (this.#recent.length > this.#trimAbove) {
      const inFlight = this.#recent.filter((sent) => this.#isInFlight(sent)).length;
      // Without the unconfirmed exits, the next check needs the full list. Keep them while that list would be longer.
      const unconfirmed = Math.min(this.#sentCount - this.#confirmed, this.serials.size);
      this.#keepLast(Math.max(MAX_EXITS_IN_FLIGHT, Math.min(MAX_EXITS_ON_SLOW_PATH, inFlight), unconfirmed));
    }
    return first;
  }

  /**
   * Compares a watcher's checksum with the watches as they were when it was computed. Exits numbered after `seen` may be in
   * flight, so they are added back, except those that the watcher unwatched. Otherwise constant process churn would make every
   * check fail.
   */
  check(count: number, hash: number, seen: number): CheckOutcome {
    if (seen > this.#sentCount) return { kind: "different" };
    const from = Math.max(seen, this.#sentBeforeResync);
    const missing = this.#sentCount - from;
    const isCatchingUp = missing > MAX_EXITS_IN_FLIGHT && from > this.#confirmed;
    this.#confirmed = from;
    if (missing === 0 && this.#recent.length > 2 * MAX_EXITS_IN_FLIGHT) this.#keepLast(MAX_EXITS_IN_FLIGHT);
    if (missing > this.#recent.length) return { kind: "different" };
    const ends = missing === 0 ? [] : this.#recent.slice(-missing);
    const watched = ends.filter((sent) => sent.isWatched);
    const digest = watched.reduce((sum, sent) => addToDigest(sum, sent.serial), this.#digest);
    if (count !== this.serials.size + watched.length || hash !== digest) return { kind: "different" };
    // Resending would lengthen the watcher's backlog. If the rest is lost, its next check shows no progress.
    if (isCatchingUp) return { kind: "same" };
    if (ends.every((sent) => this.#isInFlight(sent))) return { kind: "same" };
    // Requests for the full list back off, while resends would be repeated at each check.
    if (missing > 2 * MAX_EXITS_ON_SLOW_PATH) return { kind: "different" };
    for (const sent of ends) sent.sentAtMs = this.#path.nowMs();
    return { kind: "behind", first: from + 1, serials: ends.map((sent) => sent.serial) };
  }

  /**
   * Accepts one part of the watcher's full watch list. Call this before reporting the dead processes in the part.
   *
   * @param alive the serials in this part that are alive
   * @returns the whole list after the last part; undefined before that, or if a part was lost, which the next check detects
   */
  receive(index: number, last: boolean, alive: readonly number[]): ReadonlySet<number> | undefined {
    if (index === 0) this.#incoming = { next: 0, base: this.#sentCount, serials: new Set() };
    const incoming = this.#incoming;
    if (incoming === undefined || incoming.next !== index) {
      this.#incoming = undefined;
      return undefined;
    }
    incoming.next += 1;
    for (const serial of alive) incoming.serials.add(serial);
    if (!last) return undefined;
    this.#incoming = undefined;
    this.#sentBeforeResync = incoming.base;
    this.resyncs = 0;
    this.resyncAfterMs = 0;
    return incoming.serials;
  }

  #keepLast(count: number): void {
    this.#trimAbove = 2 * count;
    if (count >= this.#recent.length) return;
    this.#recent = this.#recent.slice(-count);
    this.#lastBySerial = new Map(this.#recent.map((sent) => [sent.serial, sent]));
  }

  /** True if a checksum that arrives now may have been computed before the notification reached the watcher. */
  #isInFlight({ sentAtMs }: SentExit): boolean {
    return this.#path.nowMs() - sentAtMs < 2 * this.#path.roundTripMs();
  }
}
