import type { Subscriber } from "../broadcast/feed.ts";
import { andThen } from "../schema.ts";

export interface HeldEvent {
  readonly event: string;
  readonly json: string;
  /** The cursor of the broadcast that it must follow. */
  readonly after: string | undefined;
}

/** One client's events from `send`. They come straight from their node, and wait for the broadcasts that come through the log. */
export class HeldEvents {
  readonly #subscriber: Subscriber;
  /** Oldest first. Bounded by the time that a read of the log may take. */
  readonly #queue: (HeldEvent & { isDue: boolean })[] = [];
  #lastPush: Subscriber["push"] | undefined;

  constructor(subscriber: Subscriber) {
    this.#subscriber = subscriber;
  }

  /** @param read returns a promise if the log must be read first. After that, the event waits no longer for its cursor */
  add(held: HeldEvent, read: () => Promise<void> | undefined): void {
    if (this.#lastPush !== undefined) {
      // Only now does the connection know whether this came before its `disconnect`.
      this.flush();
      this.#subscriber.push(held.event, held.json);
      return;
    }
    const entry = { ...held, isDue: false };
    this.#queue.push(entry);
    void andThen(read(), () => {
      if (this.#lastPush !== undefined) return;
      entry.isDue = true;
      this.release(undefined);
    });
  }

  /** Sends what has waited for the message with this cursor. */
  release(cursor: string | undefined): void {
    for (let next = this.#queue[0]; next?.isDue || (next && next.after === cursor); next = this.#queue[0]) {
      this.#queue.shift();
      if (this.#lastPush === undefined) this.#subscriber.push(next.event, next.json);
      else this.#lastPush(next.event, next.json);
    }
  }

  /** The client is leaving, and gets its last messages through `push`. Call `flush` after them. */
  divert(push: Subscriber["push"]): void {
    this.#lastPush = push;
  }

  flush(): void {
    for (const entry of this.#queue) entry.isDue = true;
    this.release(undefined);
  }
}
