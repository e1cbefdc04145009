import type { Clock } from "../../../kernel/clock.ts";
import type { Evictable, EvictingBudget } from "../../../kernel/evicting-budget.ts";
import { type Gauges, sumOf } from "../../../kernel/gauges.ts";
import { TableSnapshot } from "./snapshot.ts";
import type { WriteScheduler } from "./write-scheduler.ts";

/** A snapshot of at least `LARGE_ROWS` rows is reused for new readers while it is at most `MAX_STALE_CHANGES` changes old. */
const LARGE_ROWS = 2_000;
const MAX_STALE_CHANGES = 1_000;

/** A change to a table, or an entry in the timeline. */
interface Change {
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
export type RowSource = () => Iterable<Row>;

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
export class TableFeed implements Evictable {
  /** The memory used by the retained changes. */
  bytes = 0;
  /** The scheduler through which this feed's streams write. */
  readonly scheduler: WriteScheduler;
  readonly #rows: RowSource;
  readonly #clock: Clock;
  readonly #capacity: number;
  readonly #newEpoch: () => string;
  readonly #watchers = new Set<Watcher>();
  /** Ring buffer: change number `n` is at index `n % capacity`. */
  readonly #log: (NumberedChange | undefined)[] = [];
  readonly #budget: EvictingBudget;
  #last = 0;
  /** Changes up to this number are unavailable: they were evicted, or belong to an earlier epoch. */
  #floor = 0;
  #epoch: string;
  #isWakeScheduled = false;
  #isEnded = false;
  /** The most recent snapshot, cached for as long as a reader uses it. */
  #cachedSnapshot: WeakRef<TableSnapshot> | undefined;

  constructor(options: {
    readonly rows: RowSource;
    readonly clock: Clock;
    readonly scheduler: WriteScheduler;
    readonly capacity: number;
    readonly budget: EvictingBudget;
    readonly newEpoch: () => string;
  }) {
    this.#budget = options.budget;
    this.#budget.users.add(this);
    this.#rows = options.rows;
    this.#clock = options.clock;
    this.scheduler = options.scheduler;
    this.#capacity = options.capacity;
    this.#newEpoch = options.newEpoch;
    this.#epoch = options.newEpoch();
  }

  get head(): FeedPosition {
    return { epoch: this.#epoch, number: this.#last };
  }

  append(change: Change): void {
    this.#last += 1;
    this.#put(this.#last, { ...change, number: this.#last });
    this.#budget.makeRoom();
    this.#wake();
  }

  /** Drops the oldest eighth of its changes. */
  evict(): void {
    const targetBytes = (this.bytes * 7) / 8;
    for (let number = Math.max(1, this.#last - this.#capacity + 1); this.bytes > targetBytes; number += 1) {
      this.#put(number, undefined);
      this.#floor = Math.max(this.#floor, number);
    }
  }

  /** Starts a new epoch after the table was replaced, so that every watcher gets a new snapshot. */
  restart(): void {
    this.#epoch = this.#newEpoch();
    this.#floor = this.#last;
    this.#wake();
  }

  /** True if all changes after this position are still retained. */
  isRetained({ epoch, number }: FeedPosition): boolean {
    return (
      epoch === this.#epoch &&
      number <= this.#last &&
      number >= Math.max(this.#floor, this.#last - this.#capacity)
    );
  }

  /** Returns the position before the last `changes` changes, or the oldest retained position if there are fewer. */
  latest(changes: number): FeedPosition {
    const number = Math.max(this.#floor, this.#last - Math.min(changes, this.#capacity));
    return { epoch: this.#epoch, number };
  }

  /** Returns the next change after a retained position, or undefined if there is none yet. */
  next({ number }: FeedPosition): NumberedChange | undefined {
    return number < this.#last ? this.#log[(number + 1) % this.#capacity] : undefined;
  }

  /**
   * Returns the table's rows and the feed position that they reflect. Unfiltered readers share a snapshot if it is current. They
   * also share a slightly stale one if the table is so large that a copy per reader would be expensive.
   *
   * @param isWanted filters rows by key; by default all rows are included
   */
  snapshot(isWanted?: (key: string) => boolean): TableSnapshot {
    if (isWanted !== undefined) {
      const rows: Row[] = [];
      for (const row of this.#rows()) if (isWanted(row.key)) rows.push(row);
      const snapshot = new TableSnapshot(this.head, rows);
      snapshot.stopCaching();
      return snapshot;
    }
    const shared = this.#cachedSnapshot?.deref();
    if (shared !== undefined && this.#isFresh(shared)) return shared;
    shared?.stopCaching();
    const snapshot = new TableSnapshot(this.head, [...this.#rows()]);
    this.#cachedSnapshot = new WeakRef(snapshot);
    return snapshot;
  }

  readGauges(gauges: Gauges): void {
    const bytes = sumOf(this.#log, (change) => change?.text.length ?? 0);
    gauges.counts({ feedBytes: this.bytes });
    gauges.holds({ feedBytes: bytes, watchLogBytes: bytes });
    gauges.releases({ feedWatchers: this.#watchers.size });
  }

  #isFresh({ position, size }: TableSnapshot): boolean {
    const behind = this.#last - position.number;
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

  /** True if the feed has ended. Its table is no longer updated. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  end(): void {
    this.#isEnded = true;
    for (const watcher of [...this.#watchers]) watcher.end();
  }

  #put(number: number, change: NumberedChange | undefined): void {
    const slot = number % this.#capacity;
    const growth = (change?.text.length ?? 0) - (this.#log[slot]?.text.length ?? 0);
    this.#log[slot] = change;
    this.bytes += growth;
    this.#budget.take(growth);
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
