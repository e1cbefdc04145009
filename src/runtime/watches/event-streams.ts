import type { AbortListeners } from "../../kernel/abort-listeners.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { SetsByKey } from "../../kernel/collections/sets-by-key.ts";
import { LimitExceededError, type RollcallError } from "../../kernel/errors/errors.ts";
import type { TableChanges } from "../../replication/table-event.ts";
import type { Selector } from "../types.ts";
import { EventStream } from "./event-stream.ts";
import type { WatchBudget } from "./watch-budget.ts";

/** A subscriber to the changes of a table. */
export interface Watcher<T> {
  /** True while it ignores events, because it will get the whole state instead. */
  readonly isBehind?: boolean;
  push(event: T): void;
  /** Announces that this many events follow at once. */
  expect?(count: number): void;
  /** Called when no more events will follow. */
  end(error?: RollcallError): void;
}

/** Describes an open watch to `inspect()`. */
export interface OpenWatch {
  readonly label: string;
  readonly watched: string;
}

/** The limits on the number and memory of all watches of one node. */
export class WatchQuota {
  used = 0;
  /** The open watches, without Rollcall's own. */
  readonly listed = new Map<object, OpenWatch>();
  /** How often a reader fell behind. */
  resyncs = 0;

  constructor(
    readonly aborts: AbortListeners,
    readonly limits: { readonly watches: number; readonly watchQueue: number },
    readonly budget: WatchBudget,
  ) {}
}

interface EventStreamsOptions<T> {
  readonly quota: WatchQuota;
  /** Returns the current state of one key, or else of all keys with the prefix, as one event. */
  snapshot(kind: "state" | "resync", key: string | undefined, prefix: string): T;
  /** Replaces `snapshot` for the `resync` of a prefix. The event loop runs between the steps. */
  resyncInSteps?(prefix: string): Iterator<void, T>;
  /** Copies the mutable parts that an event shares with other readers or with the node. Needed if programs can watch the table. */
  readonly copy?: (event: T) => T;
  /** Called when the first watcher is added or the last one is removed. */
  onInterest(watched: boolean): void;
}

/** The watchers of one table. Each watches the whole table, the keys with a prefix, or one key. */
export class EventStreams<T> {
  readonly #options: EventStreamsOptions<T>;
  /** The watchers of a prefix. The whole table has the empty prefix. */
  readonly #tableWatchers = new Map<Watcher<T>, string>();
  readonly #keyWatchers = new Map<string, Set<Watcher<T>>>();
  /** The table watchers by the length of their prefix, so that a change costs one lookup for each length. */
  readonly #byPrefixLength = new Map<number, SetsByKey<string, Watcher<T>>>();
  #watches = 0;

  constructor(options: EventStreamsOptions<T>) {
    this.#options = options;
  }

  /**
   * @param what the key or the prefix to watch, or undefined for the whole table
   * @param label the method that opens the watch, or false for one of Rollcall's own
   * @throws LimitExceededError over `limits.watches`
   */
  open(
    what: string | Selector | undefined,
    signal: AbortSignal | undefined,
    label: string | false = false,
    watched?: string,
  ): EventStream<T> {
    const [key, prefix] = typeof what === "object" ? [undefined, what.prefix] : [what, ""];
    const { quota } = this.#options;
    const { watches, watchQueue } = quota.limits;
    if (quota.used >= watches) {
      throw new LimitExceededError("watches", watches, "This node has too many open watches");
    }
    const source = {
      copy: this.#options.copy,
      snapshot: (kind: "state" | "resync") => {
        if (kind === "resync") quota.resyncs += 1;
        return this.#options.snapshot(kind, key, prefix);
      },
      resyncInSteps: () => {
        const steps = key === undefined ? this.#options.resyncInSteps?.(prefix) : undefined;
        if (steps !== undefined) quota.resyncs += 1;
        return steps;
      },
      onEnd: (watch: EventStream<T>) => this.#close(watch, key),
    };
    const watch = this.add(
      key,
      () => new EventStream<T>(source, watchQueue, quota.aborts, signal, quota.budget),
      prefix,
    );
    quota.used += 1;
    if (label) quota.listed.set(watch, { label, watched: watched ?? key ?? prefix });
    this.#watches += 1;
    if (watch.ended) this.#close(watch, key);
    return watch;
  }

  /**
   * Adds a watcher that does not count against `limits.watches`, because another limit covers it.
   *
   * @param make creates the watcher, after `onInterest` has been called. It may throw
   */
  add<W extends Watcher<T>>(key: string | undefined, make: () => W, prefix = ""): W {
    if (this.#isIdle) this.#options.onInterest(true);
    try {
      const watcher = make();
      if (key === undefined) {
        this.#tableWatchers.set(watcher, prefix);
        getOrCreate(this.#byPrefixLength, prefix.length, () => new SetsByKey()).add(prefix, watcher);
      } else getOrCreate(this.#keyWatchers, key, () => new Set()).add(watcher);
      return watcher;
    } catch (error) {
      if (this.#isIdle) this.#options.onInterest(false);
      throw error;
    }
  }

  /** @returns false if the watcher was already removed */
  remove(watcher: Watcher<T>, key: string | undefined): boolean {
    if (key === undefined) this.#removePrefix(watcher);
    const watchers = key === undefined ? this.#tableWatchers : this.#keyWatchers.get(key);
    if (watchers?.delete(watcher) !== true) return false;
    if (key !== undefined && watchers.size === 0) this.#keyWatchers.delete(key);
    if (this.#isIdle) this.#options.onInterest(false);
    return true;
  }

  /** The number of watchers created with `add` rather than `open`. */
  get internalWatchers(): number {
    let watchers = this.#tableWatchers.size;
    for (const { size } of this.#keyWatchers.values()) watchers += size;
    return watchers - this.#watches;
  }

  /** True if this specific key has a watcher. */
  isWatched(key: string): boolean {
    return this.#keyWatchers.has(key);
  }

  emit(key: string | undefined, event: T): void {
    this.emitIfWatched({ key, event });
  }

  /** Reads `event` only if a watcher takes it. */
  emitIfWatched(change: { readonly key: string | undefined; readonly event: T }): void {
    const { key } = change;
    let event: T | undefined;
    if (key === undefined) event = pushTo(this.#tableWatchers.keys(), change, event);
    else
      for (const [length, byPrefix] of this.#byPrefixLength) {
        if (length <= key.length) event = pushTo(byPrefix.get(key.slice(0, length)), change, event);
      }
    const ofKey = key !== undefined && this.#keyWatchers.size > 0 ? this.#keyWatchers.get(key) : undefined;
    if (ofKey !== undefined) pushTo(ofKey, change, event);
  }

  /** Like `emitIfWatched` for each change, but builds no events for a watcher of the whole table that they would overflow. */
  emitAll(changes: TableChanges<{ readonly key: string; readonly event: T }>): void {
    const count = changes.count();
    // A waiting reader takes the first event without a queue.
    this.emitIfWatched(changes.at(0));
    let behind = 0;
    for (const watcher of this.#byPrefixLength.get(0)?.get("") ?? []) {
      watcher.expect?.(count - 1);
      if (watcher.isBehind === true) behind += 1;
    }
    if (behind === this.#tableWatchers.size + this.#keyWatchers.size) return;
    for (let index = 1; index < count; index += 1) this.emitIfWatched(changes.at(index));
  }

  close(error?: RollcallError): void {
    for (const watcher of [...this.#tableWatchers.keys()]) watcher.end(error);
    for (const watchers of [...this.#keyWatchers.values()]) {
      for (const watcher of [...watchers]) watcher.end(error);
    }
  }

  #close(watch: EventStream<T>, key: string | undefined): void {
    if (!this.remove(watch, key)) return;
    this.#options.quota.used -= 1;
    this.#options.quota.listed.delete(watch);
    this.#watches -= 1;
  }

  get #isIdle(): boolean {
    return this.#tableWatchers.size === 0 && this.#keyWatchers.size === 0;
  }

  #removePrefix(watcher: Watcher<T>): void {
    const prefix = this.#tableWatchers.get(watcher);
    if (prefix === undefined) return;
    const byPrefix = this.#byPrefixLength.get(prefix.length);
    byPrefix?.delete(prefix, watcher);
    if (byPrefix?.size === 0) this.#byPrefixLength.delete(prefix.length);
  }
}

/** Returns the change's event if it has been built by now, so that all queues share one object. */
function pushTo<T>(
  watchers: Iterable<Watcher<T>>,
  change: { readonly event: T },
  built: T | undefined,
): T | undefined {
  let event = built;
  for (const watcher of watchers) {
    if (watcher.isBehind === true) continue;
    event ??= change.event;
    watcher.push(event);
  }
  return event;
}
