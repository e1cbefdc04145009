import { Listeners, notify } from "./listeners.ts";
import type { Seen } from "./types.ts";

/** The state of every handle before its first join, and so what a server renders. */
const INITIAL: Seen<never> = Object.freeze({ status: "stale" });

/** Counts a listener as a user of a topic or of the connection, and returns a function that ends this. Call that once. */
export type Use = () => () => void;

/** What a page can read and subscribe to. */
export class Observable<S extends { readonly status: string }> {
  seen: S;
  readonly store;
  readonly subscribers = new Listeners<S>();

  constructor(use: Use, initial: S) {
    this.seen = initial;
    this.store = {
      get: () => this.seen,
      initial: () => initial,
      subscribe: (listener: (seen: S) => void) => {
        const release = use();
        const remove = this.subscribers.add(listener);
        if (this.seen.status !== initial.status) notify(listener, this.seen);
        return () => {
          if (remove()) release();
        };
      },
    };
  }

  show(seen: S): void {
    const keys = Object.keys({ ...this.seen, ...seen }) as (keyof S)[];
    if (keys.every((key) => seen[key] === this.seen[key])) return;
    this.seen = seen;
    this.subscribers.emit(seen, () => this.seen === seen);
  }
}

/** What a handle shows. */
export class State<T> extends Observable<Seen<T>> {
  constructor(use: Use) {
    super(use, INITIAL);
  }

  /** Drops the value at once, and returns a function that tells the subscribers. */
  clear(): () => void {
    const hasChanged = this.seen !== INITIAL;
    this.seen = INITIAL;
    return () => this.subscribers.emit(INITIAL, () => hasChanged && this.seen === INITIAL);
  }

  showLive(value: T): void {
    this.show({ status: "live", value });
  }

  showStale(): void {
    this.show(this.seen.status === "refused" ? INITIAL : { ...this.seen, status: "stale" });
  }
}
