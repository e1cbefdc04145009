import { NumberedLog } from "../../../kernel/collections/numbered-log.ts";
import type { EvictingBudget } from "../../../kernel/memory/evicting-budget.ts";
import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import type { Clock } from "../../../kernel/time/clock.ts";
import { TableSnapshot } from "./snapshot.ts";
import type { WriteScheduler } from "./write-scheduler.ts";

/** A snapshot of at least `LARGE_ROWS` rows is reused for new readers while it is at most `MAX_STALE_CHANGES` changes old. */
const LARGE_ROWS = 2_000;
const MAX_STALE_CHANGES = 1_000;

/** A change to a table, or an entry in the timeline. */
export interface Change {
  /** The name, group or node that changed. Watchers filter by this key. */
  readonly key: string;
  readonly event: string;
  /** The event's data, as JSON. */
  readonly text: string;
}

interface NumberedChange extends Change {
  readonly number: number;
}

/** A table row in a snapshot. */
export interface Row {
  readonly key: string;
  /** Serializes the row to JSON on demand. */
  text(): string;
}

/** Returns the table's current rows, for taking a snapshot. */
export type RowSource = (isAdmin: boolean) => Iterable<Row>;

/** Returns what a client other than an admin may see of a change, if anything. */
export type Redact = (change: Change) => Change | undefined;

interface Watcher {
  readonly wake: () => void;
  readonly end: () => void;
}

/** A stream's position in a feed. */
export interface FeedPosition {
  readonly epoch: string;
  readonly number: number;
}

/**
 * The change log of one table, shared by all its watchers. Changes are numbered, and the most recent are retained. Each watcher
 * reads from its own position at its own pace, and starts over with a snapshot if that position has been evicted.
 */
export class TableFeed {
  /** The scheduler through which this feed's streams write. */
  readonly scheduler: WriteScheduler;
  readonly redact: Redact;
  readonly #rows: RowSource;
  readonly #clock: Clock;
  readonly #capacity: number;
  readonly #newEpoch: () => string;
  readonly #watchers = new Set<Watcher>();
  readonly #log: NumberedLog<NumberedChange>;
  /** Changes up to this number belong to an earlier epoch. */
  #epochStart = 0;
  #epoch: string;
  #isWakeScheduled = false;
  #isEnded = false;
  /** The most recent snapshots for admins and for others, each cached for as long as a reader uses it. */
  readonly #cachedSnapshots = new Map<boolean, WeakRef<TableSnapshot>>();

  constructor(options: {
    readonly rows: RowSource;
    readonly redact?: Redact | undefined;
    readonly clock: Clock;
    readonly scheduler: WriteScheduler;
    readonly capacity: number;
    readonly budget: EvictingBudget;
    readonly newEpoch: () => string;
  }) {
    this.#log = new NumberedLog(options.capacity, options.budget);
    this.#rows = options.rows;
    this.redact = options.redact ?? ((change) => change);
    this.#clock = options.clock;
    this.scheduler = options.scheduler;
    this.#capacity = options.capacity;
    this.#newEpoch = options.newEpoch;
    this.#epoch = options.newEpoch();
  }

  get head(): FeedPosition {
    return { epoch: this.#epoch, number: this.#log.position };
  }

  append(change: Change): void {
    this.#log.append({ ...change, number: this.#log.position + 1 }, change.text.length);
    this.#wake();
  }

  /** Starts a new epoch after the table was replaced, so that every watcher gets a new snapshot. */
  restart(): void {
    this.#epoch = this.#newEpoch();
    this.#epochStart = this.#log.position;
    this.#wake();
  }

  /** True if all changes after this position are still retained. */
  isRetained({ epoch, number }: FeedPosition): boolean {
    return epoch === this.#epoch && number <= this.#log.position && number >= this.#floor;
  }

  /** Returns the next change after a retained position, or undefined if there is none yet. */
  next({ number }: FeedPosition): NumberedChange | undefined {
    return this.#log.next(number);
  }

  /**
   * Returns the table's rows and the feed position that they reflect. Unfiltered readers share a snapshot if it is current. They
   * also share a slightly stale one if the table is so large that a copy per reader would be expensive.
   *
   * @param isWanted filters rows by key; by default all rows are included
   */
  snapshot(isWanted?: (key: string) => boolean, isAdmin = false): TableSnapshot {
    if (isWanted !== undefined) {
      const rows: Row[] = [];
      for (const row of this.#rows(isAdmin)) if (isWanted(row.key)) rows.push(row);
      const snapshot = new TableSnapshot(this.head, rows);
      snapshot.stopCaching();
      return snapshot;
    }
    const shared = this.#cachedSnapshots.get(isAdmin)?.deref();
    if (shared !== undefined && this.#isFresh(shared)) return shared;
    shared?.stopCaching();
    const snapshot = new TableSnapshot(this.head, [...this.#rows(isAdmin)]);
    this.#cachedSnapshots.set(isAdmin, new WeakRef(snapshot));
    return snapshot;
  }

  readGauges(gauges: Gauges): void {
    this.#log.readGauges(gauges);
    gauges.releases({ feedWatchers: this.#watchers.size });
  }

  #isFresh({ position, size }: TableSnapshot): boolean {
    const behind = this.#log.position - position.number;
    const maxBehind = size < LARGE_ROWS ? 0 : Math.min(MAX_STALE_CHANGES, Math.floor(this.#capacity / 10));
    return this.isRetained(position) && behind <= maxBehind;
  }

  /**
   * Subscribes to the feed, and returns a function that unsubscribes.
   *
   * @param wake called when there are new changes, at most once per turn of the event loop
   * @param end called when the feed ends
   */
  watch(wake: () => void, end: () => void): () => void {
    const watcher = { wake, end };
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  get isWatched(): boolean {
    return this.#watchers.size > 0 && !this.#isEnded;
  }

  /** True if the feed has ended. Its table is no longer updated. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  end(): void {
    this.#isEnded = true;
    for (const watcher of [...this.#watchers]) watcher.end();
  }

  get #floor(): number {
    return Math.max(this.#epochStart, this.#log.floor);
  }

  #wake(): void {
    if (this.#isWakeScheduled || this.#watchers.size === 0) return;
    this.#isWakeScheduled = true;
    this.#clock.endOfTurn(() => {
      this.#isWakeScheduled = false;
      for (const watcher of [...this.#watchers]) watcher.wake();
    });
  }
}
