import type { Subscriber } from "../feed.ts";
import { type Batch, cursorOf, type Message, type Page } from "./log.ts";

/** A client that is not yet receiving the log's new messages. */
export interface Joiner {
  readonly subscriber: Subscriber;
  /** The cursor of the client's last message. */
  readonly since: string | undefined;
  /** The first read of the log that began after this client came. Only from then on does an unknown cursor mean `reset`. */
  readonly firstRead: number;
}

/** This node's copy of one topic's log, and the clients that follow it. It has no timers and does no I/O. */
export class Mirror {
  #base: string | undefined;
  /** By tag, oldest first. */
  readonly #batches = new Map<string, Batch>();
  #head: string | undefined;
  /** The number of the last read that reached the end of the log, or 0 while the copy is incomplete. */
  #completeRead = 0;
  /** The clients that have everything up to the head. */
  readonly #current = new Set<Subscriber>();
  readonly #waiting = new Map<Subscriber, Joiner>();

  /** The cursor after which the next read continues. */
  get head(): string | undefined {
    return this.#head;
  }

  /** True if this copy is enough to give the client a replay or a `reset`. */
  canServe({ firstRead, since }: Joiner): boolean {
    if (this.#completeRead === 0) return false;
    return since === undefined || this.#completeRead >= firstRead || this.#has(since);
  }

  /** Sends the client what it has missed, or a `reset`, and then every new message. It waits if `canServe` is false. */
  add(joiner: Joiner): void {
    const { since, subscriber } = joiner;
    if (!this.canServe(joiner)) {
      this.#waiting.set(subscriber, joiner);
      return;
    }
    this.#waiting.delete(subscriber);
    this.#current.add(subscriber);
    if (since === undefined || !this.#has(since)) {
      subscriber.push("reset", JSON.stringify({ _cursor: this.#head }));
      return;
    }
    const last = this.#replay(subscriber, since);
    if (last !== this.#head && this.#current.delete(subscriber))
      this.#waiting.set(subscriber, { subscriber, since: last, firstRead: 0 });
  }

  /** True if clients wait for a read, or for the rest of their replay. */
  get hasWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** Serves the waiting clients as far as possible. */
  serveWaiting(): void {
    for (const joiner of [...this.#waiting.values()])
      if (this.#waiting.has(joiner.subscriber)) this.add(joiner);
  }

  remove(subscriber: Subscriber): void {
    this.#current.delete(subscriber);
    this.#waiting.delete(subscriber);
  }

  /** Applies the result of a read after `head`. Reads are numbered from 1. */
  apply({ base, batches, continues, hasMore }: Page, read: number): void {
    if (!continues) {
      for (const subscriber of this.#current)
        this.#waiting.set(subscriber, { subscriber, since: this.#head, firstRead: read });
      this.#current.clear();
      this.#batches.clear();
      this.#base = base;
      this.#head = base;
      this.#completeRead = 0;
    }
    for (const batch of batches) this.#append(batch);
    if (!hasMore) {
      this.#completeRead = read;
      this.serveWaiting();
    }
    this.#trim(base);
  }

  #append(batch: Batch): void {
    this.#batches.set(batch.tag, batch);
    this.#head = cursorOf(batch);
    if (this.#current.size === 0) return;
    const messages = batch.messages.map((message, index) => withCursor(message, cursorOf(batch, index)));
    for (const subscriber of this.#current)
      for (const [event, json] of messages) subscriber.push(event, json);
  }

  #trim(base: string): void {
    if (!this.#has(base)) return;
    for (const batch of this.#batches.values()) {
      if (this.#base === base) return;
      this.#base = cursorOf(batch);
      this.#batches.delete(batch.tag);
    }
  }

  #has(cursor: string): boolean {
    if (cursor === this.#base) return true;
    const [tag, index] = parseCursor(cursor);
    const batch = this.#batches.get(tag);
    return batch?.messages[index] !== undefined && cursorOf(batch, index) === cursor;
  }

  /** Sends the messages after `since`, until the client is congested. @returns the cursor of the last message that it has */
  #replay(subscriber: Subscriber, since: string): string {
    let sent = since;
    if (since === this.#head) return sent;
    const [tag, last] = parseCursor(since);
    let isAfter = since === this.#base;
    for (const batch of this.#batches.values()) {
      if (!isAfter && batch.tag !== tag) continue;
      for (const [index, message] of batch.messages.entries()) {
        if (!(isAfter || index > last)) continue;
        if (subscriber.isCongested === true) return sent;
        sent = cursorOf(batch, index);
        subscriber.push(...withCursor(message, sent));
      }
      isAfter = true;
    }
    return sent;
  }
}

function parseCursor(cursor: string): readonly [tag: string, index: number] {
  const [tag = "", index] = cursor.split(".", 2);
  return [tag, Number(index)];
}

/** Adds the cursor as the last property, so that it overrides one of that name in the payload. */
function withCursor([event, json]: Message, cursor: string): Message {
  return [event, `${json.slice(0, -1)}${json === "{}" ? "" : ","}"_cursor":"${cursor}"}`];
}
