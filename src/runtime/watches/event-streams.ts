import type { AbortListeners } from "../../kernel/abort-listeners.ts";
import { LimitExceededError, type RollcallError } from "../../kernel/errors/errors.ts";
import type { Selector } from "../types.ts";
import { EventStream } from "./event-stream.ts";
import type { WatchBudget } from "./watch-budget.ts";

/** A subscriber to the changes of a table. */
export interface Watcher<T> {
  /** True while it ignores events, because it will get the whole state instead. */
  readonly isBehind?: boolean;
  push(event: T): void;
  /** Called when no more events will follow. */
  end(error?: RollcallError): void;
}

/** The limits on the number and memory of all watches of one node. */
export class WatchQuota {
  readonly aborts: AbortListeners;
  readonly allowed: number;
  readonly budget: WatchBudget;
  used = 0;
  /** How often a reader fell behind. */
  resyncs = 0;

  constructor(aborts: AbortListeners, watches: number, budget: WatchBudget) {
    this.budget = budget;
    this.aborts = aborts;
    this.allowed = watches;
  }
}

interface EventStreamsOptions<T> {
  readonly quota: WatchQuota;
  readonly watchQueue: number;
  /** Returns the current state of one key, or else of all keys with the prefix, as one event. */
  snapshot(kind: "state" | "resync", key: string | undefined, prefix: string): T;
  /** Called when the first watcher is added or the last one is removed. */
  onInterest(watched: boolean): void;
}

/** The watchers of one table. Each watches the whole table, the keys with a prefix, or one key. */
export class EventStreams<T> {
  readonly #options: EventStreamsOptions<T>;
  readonly #tableWatchers = new Set<Watcher<T>>();
  readonly #keyWatchers = new Map<string, Set<Watcher<T>>>();
  /** The table watchers that see only some keys. */
  readonly #prefixes = new Map<Watcher<T>, string>();
  #watches = 0;

  constructor(options: EventStreamsOptions<T>) {
    this.#options = options;
  }

  /**
   * @param what the key or the prefix to watch, or undefined for the whole table
   * @throws LimitExceededError over `limits.watches`
   */
  open(what: string | Selector | undefined, signal: AbortSignal | undefined): EventStream<T> {
    const [key, prefix] = typeof what === "object" ? [undefined, what.prefix] : [what, ""];
    const { quota, watchQueue } = this.#options;
    if (quota.used >= quota.allowed) {
      throw new LimitExceededError("watches", quota.allowed, "This node has too many open watches");
    }
    const source = {
      snapshot: (kind: "state" | "resync") => {
        if (kind === "resync") quota.resyncs += 1;
        return this.#options.snapshot(kind, key, prefix);
      },
      onEnd: (watch: EventStream<T>) => this.#close(watch, key),
    };
    const watch = this.add(
      key,
      () => new EventStream<T>(source, watchQueue, quota.aborts, signal, quota.budget),
    );
    if (prefix !== "") this.#prefixes.set(watch, prefix);
    quota.used += 1;
    this.#watches += 1;
    if (watch.ended) this.#close(watch, key);
    return watch;
  }

  /**
   * Adds a watcher that does not count against `limits.watches`, because another limit covers it.
   *
   * @param make creates the watcher, after `onInterest` has been called. It may throw
   */
  add<W extends Watcher<T>>(key: string | undefined, make: () => W): W {
    if (this.#isIdle) this.#options.onInterest(true);
    try {
      const watcher = make();
      this.#watchersOf(key).add(watcher);
      return watcher;
    } catch (error) {
      if (this.#isIdle) this.#options.onInterest(false);
      throw error;
    }
  }

  /** @returns false if the watcher was already removed */
  remove(watcher: Watcher<T>, key: string | undefined): boolean {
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
    for (const watcher of this.#tableWatchers) {
      if (watcher.isBehind === true) continue;
      const prefix = this.#prefixes.get(watcher);
      if (prefix !== undefined && key !== undefined && !key.startsWith(prefix)) continue;
      event ??= change.event;
      watcher.push(event);
    }
    const ofKey = key !== undefined && this.#keyWatchers.size > 0 ? this.#keyWatchers.get(key) : undefined;
    if (ofKey === undefined) return;
    for (const watcher of ofKey) {
      if (watcher.isBehind === true) continue;
      event ??= change.event;
      watcher.push(event);
    }
  }

  close(error?: RollcallError): void {
    for (const watcher of [...this.#tableWatchers]) watcher.end(error);
    for (const watchers of [...this.#keyWatchers.values()]) {
      for (const watcher of [...watchers]) watcher.end(error);
    }
  }

  #close(watch: EventStream<T>, key: string | undefined): void {
    if (!this.remove(watch, key)) return;
    this.#prefixes.delete(watch);
    this.#options.quota.used -= 1;
    this.#watches -= 1;
  }

  get #isIdle(): boolean {
    return this.#tableWatchers.size === 0 && this.#keyWatchers.size === 0;
  }

  #watchersOf(key: string | undefined): Set<Watcher<T>> {
    if (key === undefined) return this.#tableWatchers;
    const watchers = this.#keyWatchers.get(key) ?? new Set();
    this.#keyWatchers.set(key, watchers);
    return watchers;
  }
}
