import { Listeners, notify } from "./listeners.ts";
import type { Handle, Seen } from "./types.ts";

/** The state of every handle before its first join, and so what a server renders. */
export const INITIAL: Seen<never> = Object.freeze({ status: "stale" });

/** Adds a listener as a user of a topic, and returns a function that removes it. */
export type Listen = <V>(listeners: Listeners<V>, listener: (value: V) => void) => () => void;

/** What a handle shows, and its subscribers. */
export class State<T> {
  seen: Seen<T> = INITIAL;
  readonly store: Handle<T>;
  readonly #subscribers = new Listeners<Seen<T>>();

  constructor(listen: Listen) {
    this.store = {
      get: () => this.seen,
      initial: () => INITIAL,
      subscribe: (listener) => {
        const unsubscribe = listen(this.#subscribers, listener);
        if (this.seen.status !== "stale") notify(listener, this.seen);
        return unsubscribe;
      },
    };
  }

  show(seen: Seen<T>): void {
    const { status, value, reason } = this.seen;
    if (seen.status === status && seen.value === value && seen.reason === reason) return;
    this.seen = seen;
    this.#subscribers.emit(seen, () => this.seen === seen);
  }

  /** Drops the value at once, and returns a function that tells the subscribers. */
  clear(): () => void {
    const hasChanged = this.seen !== INITIAL;
    this.seen = INITIAL;
    return () => this.#subscribers.emit(INITIAL, () => hasChanged && this.seen === INITIAL);
  }

  showStale(): void {
    this.show(this.seen.status === "refused" ? INITIAL : { ...this.seen, status: "stale" });
  }
}
