import type { Subscriber } from "../broadcast/feed.ts";
import type { HeldEvents } from "./held-events.ts";
import { type Batch, cursorOf, type Message, type Page, parseCursor, splitSender } from "./log.ts";

/** A client that is not yet receiving the log's new messages. */
export interface Joiner {
  readonly subscriber: Subscriber;
  /** The cursor of the client's last message. */
  readonly since: string | undefined;
  /** The first read of the log that began after this client came. Only from then on does an unknown cursor mean `reset`. */
  readonly firstRead: number;
  /** How many of the last messages follow each `reset`. */
  readonly recent: number;
  /** This sender's messages reach the client only as `phx_cursor`, except as recent ones. A function, because few joins need this hash. */
  readonly sender: (() => string) | undefined;
  /** The cursor of the last recent message, until the client has it. */
  readonly recentEnd?: string | undefined;
  readonly held?: HeldEvents;
}

/** A message as clients get it. */
interface Delivery {
  readonly event: string;
  readonly json: string;
  /** The same without `_cursor`. */
  readonly payload: string;
  readonly cursor: string;
  readonly sender: string | undefined;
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
  readonly #current = new Map<Subscriber, Joiner>();
  readonly #waiting = new Map<Subscriber, Joiner>();
  readonly #isExpired: (batch: Batch) => boolean;

  /** @param isExpired true if a batch is too old to be recent. A quiet log keeps such batches until its next append */
  constructor(isExpired: (batch: Batch) => boolean) {
    this.#isExpired = isExpired;
  }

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
    this.#current.set(subscriber, joiner);
    const rest = this.#replay(since !== undefined && this.#has(since) ? joiner : this.#reset(joiner));
    // A push may have ended the subscription.
    if (!this.#current.delete(subscriber)) return;
    (rest.since === this.#head ? this.#current : this.#waiting).set(subscriber, rest);
  }

  /** Sends a `reset` whose cursor is just before the client's recent messages. */
  #reset(joiner: Joiner): Joiner {
    const since = this.#cursorBefore(joiner.recent);
    joiner.subscriber.push("reset", JSON.stringify({ _cursor: since }));
    return { ...joiner, since, recentEnd: since === this.#head ? undefined : this.#head };
  }

  #cursorBefore(count: number): string | undefined {
    if (count === 0) return this.#head;
    let left = count;
    for (const batch of [...this.#batches.values()].reverse()) {
      const { length } = batch.messages;
      if (this.#isExpired(batch)) return cursorOf(batch);
      if (left < length) return cursorOf(batch, length - 1 - left);
      left -= length;
    }
    return this.#base;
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

  /** @returns the client's position, if it was here */
  remove(subscriber: Subscriber): Joiner | undefined {
    const current = this.#current.get(subscriber);
    const waiting = this.#waiting.get(subscriber);
    this.#current.delete(subscriber);
    this.#waiting.delete(subscriber);
    return current === undefined ? waiting : { ...current, since: this.#head };
  }

  /** Sends the messages after `since` up to `end`, or nothing if this copy has no such run. */
  replayUntil(joiner: Joiner, end: string): void {
    const { since } = joiner;
    if (since === undefined || since === end || !this.#has(since) || !this.#has(end)) return;
    const tags = [...this.#batches.keys()];
    const [[tag, index], [endTag, endIndex]] = [parseCursor(since), parseCursor(end)];
    if (tag === endTag ? index < endIndex : tags.indexOf(tag) <= tags.indexOf(endTag))
      this.#replay(joiner, end);
  }

  /** Applies the result of a read after `head`. Reads are numbered from 1. */
  apply({ base, batches, continues, hasMore }: Page, read: number): void {
    if (!continues) {
      for (const [subscriber, joiner] of this.#current)
        this.#waiting.set(subscriber, { ...joiner, since: this.#head, firstRead: read });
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
    const messages = batch.messages.map((message, index) => toDelivery(message, cursorOf(batch, index)));
    for (const joiner of this.#current.values())
      for (const message of messages) deliver(joiner, message, joiner.sender);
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

  /** Sends the messages after `since`, until `end` or until the client is congested. @returns the client's new position */
  #replay(joiner: Joiner, end?: string): Joiner {
    const { sender, since = "", subscriber } = joiner;
    const rest = { ...joiner, firstRead: 0 };
    if (since === this.#head) return rest;
    const [tag, last] = parseCursor(since);
    let isAfter = since === this.#base;
    for (const batch of this.#batches.values()) {
      if (!isAfter && batch.tag !== tag) continue;
      for (const [index, message] of batch.messages.entries()) {
        if (!(isAfter || index > last)) continue;
        if (subscriber.isCongested === true || rest.since === end) return rest;
        rest.since = cursorOf(batch, index);
        deliver(joiner, toDelivery(message, rest.since), rest.recentEnd === undefined ? sender : undefined);
        if (rest.since === rest.recentEnd) rest.recentEnd = undefined;
      }
      isAfter = true;
    }
    return rest;
  }
}

function toDelivery([event, stored]: Message, cursor: string): Delivery {
  const [json, sender] = splitSender(stored);
  return {
    event,
    json: `${json.slice(0, -1)}${json === "{}" ? "" : ","}"_cursor":"${cursor}"}`,
    payload: json,
    cursor,
    sender,
  };
}

/**
 * A skipped message still advances the cursor. Otherwise a client that only talks would fall out of the log. A client that keeps
 * recent messages for its later listeners also needs the message.
 */
function deliver({ held, recent, subscriber }: Joiner, message: Delivery, skipped: Joiner["sender"]): void {
  const { cursor, event, json, payload, sender } = message;
  if (sender === undefined || sender !== skipped?.()) subscriber.push(event, json);
  else {
    const rest = recent > 0 ? `,"skipped":[${JSON.stringify(event)},${payload}]` : "";
    subscriber.push("phx_cursor", `{"_cursor":"${cursor}"${rest}}`);
  }
  held?.release(cursor);
}
