import type { Seen } from "./types.ts";

/** The state of every handle before its first join, and so what a server renders. */
const INITIAL: Seen<never> = Object.freeze({ status: "stale" });

/** Counts a listener as a user of a topic or of the connection, and returns a function that ends this. Call that once. */
export type Use = () => () => void;

/** What a page can read and subscribe to. */
export class Observable<S extends { readonly status: string }> {
  seen: S;
  readonly store;
  readonly subscribers = new Set<{ readonly listener: (seen: S) => void }>();

  constructor(use: Use, initial: S) {
    this.seen = initial;
    this.store = {
      get: () => this.seen,
      initial: () => initial,
      subscribe: (listener: (seen: S) => void) => {
        const release = use();
        const entry = { listener };
        this.subscribers.add(entry);
        if (this.seen.status !== initial.status) notify(listener, this.seen);
        return () => {
          if (this.subscribers.delete(entry)) release();
        };
      },
    };
  }

  show(seen: S): void {
    const keys = Object.keys({ ...this.seen, ...seen }) as (keyof S)[];
    if (keys.every((key) => seen[key] === this.seen[key])) return;
    this.seen = seen;
    this.tell(seen);
  }

  /** Stops if the state changes meanwhile, because a listener may have closed the client. */
  protected tell(seen: S): void {
    for (const entry of [...this.subscribers])
      if (this.subscribers.has(entry) && this.seen === seen) notify(entry.listener, seen);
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
    return () => hasChanged && this.tell(INITIAL);
  }

  showLive(value: T): void {
    this.show({ status: "live", value });
  }

  showStale(): void {
    this.show(this.seen.status === "refused" ? INITIAL : { ...this.seen, status: "stale" });
  }
}

/** Listeners cannot disturb each other or the client. */
export function notify<T>(listener: (value: T) => void, value: T): void {
  try {
    listener(value);
  } catch (error) {
    console.error("A channel listener threw.", error);
  }
}
