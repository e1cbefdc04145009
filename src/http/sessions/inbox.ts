import type { ByteBudget } from "../../kernel/byte-budget.ts";

/** One event for a session's client, encoded once. `id` counts from 1 in each session. */
export interface InboxEvent {
  readonly id: number;
  readonly kind: string;
  /** JSON, with `id` and `kind`. */
  readonly text: string;
  readonly isEssential?: boolean;
  /** It concerns nobody any more: whoever has not been given it is not. */
  readonly isOver?: (() => boolean) | undefined;
}

interface InboxLimits {
  readonly inboxEvents: number;
  readonly inboxBytes: number;
  /** How many events may wait in all when one that is never left out comes. */
  readonly essentialEvents: number;
}

/** The memory of all inboxes of a service. */
export interface SharedRoom {
  readonly budget: ByteBudget;
  /** What each inbox may hold however full the others are. */
  readonly shareBytes: number;
}

/** Whether an event may be left out when there is no room. What a session lost is not: whoever does not read even that has to end. */
type Weight = "droppable" | "essential";

/**
 * What waits for a session's client, in order, and for as long as there is room what it was given lately, for when it comes back
 * and says that it did not get it.
 */
export class Inbox {
  /** The limit that last refused an event. */
  fullLimit: "inboxEvents" | "inboxBytes" | "totalInboxBytes" = "inboxEvents";
  readonly #limits: InboxLimits;
  #shared: SharedRoom | undefined;
  #events: InboxEvent[] = [];
  #bytes = 0;
  #lastId = 0;
  /** The last one that was given to the client. */
  #givenId = 0;
  #missed = 0;

  constructor(limits: InboxLimits, shared?: SharedRoom) {
    this.#shared = shared;
    this.#limits = limits;
  }

  get lastId(): number {
    return this.#lastId;
  }

  /** How many were not given to the client yet. */
  get waiting(): number {
    return Math.min(this.#events.length, this.#lastId - this.#givenId);
  }

  /**
   * False: there was no room, and it was left out; for an essential one, that the client has not read for far too long. The next one that finds room says how many were (`missed`).
   *
   * @param missed how many the process's mailbox had left out in front of it
   */
  push(
    kind: string,
    event: Readonly<Record<string, unknown>>,
    weight: Weight,
    missed = 0,
    isOver?: () => boolean,
  ): boolean {
    this.#missed += missed;
    const id = this.#lastId + 1;
    const told = this.#missed > 0 ? { missed: this.#missed } : {};
    const text = JSON.stringify({ id, kind, ...event, ...told });
    if (weight === "droppable" ? !this.#hasRoomFor(text) : this.waiting >= this.#limits.essentialEvents) {
      this.#missed += 1;
      return false;
    }
    this.#missed = 0;
    this.#lastId = id;
    this.#events.push({ id, kind, text, isOver, ...(weight === "essential" && { isEssential: true }) });
    this.#count(text.length);
    this.#forgetGiven();
    return true;
  }

  /** The client has all up to this one: they are forgotten. */
  acknowledge(id: number): void {
    // All at once: taken off one by one, the rest would be moved as often.
    for (const { text } of this.#events.splice(0, this.#indexAfter(id))) this.#count(-text.length);
    this.#givenId = Math.max(this.#givenId, Math.min(id, this.#lastId));
  }

  /** Those after that one, up to the last: they count as given from now on. */
  takeAfter(id: number): readonly InboxEvent[] {
    const events = this.#events.slice(this.#indexAfter(id)).filter(({ isOver }) => isOver?.() !== true);
    this.#givenId = this.#lastId;
    this.#shrinkToShare();
    return events;
  }

  /** The session has ended. Its last events can still be taken. */
  close(): void {
    this.#shared?.budget.release(this.#bytes);
    this.#shared = undefined;
  }

  /** The first that a new client needs, after whatever an earlier one was given. */
  get unread(): number {
    return this.#givenId;
  }

  #indexAfter(id: number): number {
    const first = this.#events[0]?.id ?? 0;
    return Math.max(0, id + 1 - first);
  }

  #hasRoomFor(text: string): boolean {
    const { inboxBytes, inboxEvents } = this.#limits;
    const from = this.#indexAfter(this.#givenId);
    if (this.#events.length - from >= inboxEvents) {
      this.fullLimit = "inboxEvents";
      return false;
    }
    const shared = this.#shared;
    const isFull = shared !== undefined && !shared.budget.hasRoom(text.length);
    const allowed = isFull ? Math.min(inboxBytes, shared.shareBytes) : inboxBytes;
    if (this.#bytes + text.length <= allowed) return true;
    const waitingBytes = this.#events.slice(from).reduce((sum, event) => sum + event.text.length, 0);
    if (waitingBytes + text.length <= allowed) return true;
    this.fullLimit = waitingBytes + text.length <= inboxBytes ? "totalInboxBytes" : "inboxBytes";
    return false;
  }

  /** Events that the client was given must not take the room of those that other clients still wait for. */
  #shrinkToShare(): void {
    if (this.#shared === undefined) return;
    const { budget, shareBytes } = this.#shared;
    while (
      this.#bytes > shareBytes &&
      budget.used > budget.allowed / 2 &&
      this.#events[0]?.isEssential !== true
    )
      this.#forgetFirst();
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    this.#shared?.budget.take(bytes);
  }

  #forgetGiven(): void {
    const { inboxBytes, inboxEvents } = this.#limits;
    while (
      (this.#events.length > inboxEvents || this.#bytes > inboxBytes) &&
      (this.#events[0]?.id ?? Number.POSITIVE_INFINITY) <= this.#givenId
    )
      this.#forgetFirst();
  }

  #forgetFirst(): void {
    this.#count(-(this.#events.shift()?.text.length ?? 0));
  }
}
