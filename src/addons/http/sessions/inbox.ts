import type { ByteBudget } from "../../../kernel/memory/byte-budget.ts";
import { type Gauges, sumOf } from "../../../kernel/telemetry/gauges.ts";

/** One event for a session's client, encoded once. `id` counts from 1 in each session. */
export interface InboxEvent {
  readonly id: number;
  readonly kind: string;
  /** The event as JSON, including `id` and `kind`. */
  readonly text: string;
  readonly isEssential?: boolean;
  /** Returns true if the event is obsolete. It is then skipped instead of delivered. */
  readonly isObsolete?: (() => boolean) | undefined;
}

interface InboxLimits {
  readonly inboxEvents: number;
  readonly inboxBytes: number;
  /** An essential event is accepted only while fewer than this many events of any kind are waiting. */
  readonly essentialEvents: number;
}

/** The memory budget shared by all inboxes of a service. */
export interface SharedBudget {
  readonly budget: ByteBudget;
  /** The bytes that each inbox may hold even when the shared budget is exhausted. */
  readonly shareBytes: number;
}

/**
 * Whether an event may be dropped when the inbox is full. Losses of names and leases are essential: if they overflow, the session
 * ends.
 */
type EventPriority = "droppable" | "essential";

/**
 * The ordered queue of events for a session's client. Delivered events are retained while there is room, so that a client that
 * reconnects can get those that it missed.
 */
export class SessionInbox {
  /** The limit that last refused an event. */
  fullLimit: "inboxEvents" | "inboxBytes" | "totalInboxBytes" = "inboxEvents";
  readonly #limits: InboxLimits;
  #shared: SharedBudget | undefined;
  #events: InboxEvent[] = [];
  #bytes = 0;
  #lastId = 0;
  /** Id of the last event that was delivered to the client. */
  #deliveredId = 0;
  #missed = 0;

  constructor(limits: InboxLimits, shared?: SharedBudget) {
    this.#shared = shared;
    this.#limits = limits;
  }

  get lastId(): number {
    return this.#lastId;
  }

  /** Number of events not yet delivered to the client. */
  get waiting(): number {
    return Math.min(this.#events.length, this.#lastId - this.#deliveredId);
  }

  /**
   * Queues an event. Returns false if it was dropped because the inbox is full; for an essential event, this means that the
   * client has stopped reading. The next queued event reports the number of dropped events in `missed`.
   *
   * @param missed number of messages that the process's mailbox dropped before this one
   */
  push(
    kind: string,
    event: Readonly<Record<string, unknown>>,
    priority: EventPriority,
    missed = 0,
    isObsolete?: () => boolean,
  ): boolean {
    this.#missed += missed;
    const id = this.#lastId + 1;
    const missedField = this.#missed > 0 ? { missed: this.#missed } : {};
    const text = JSON.stringify({ id, kind, ...event, ...missedField });
    if (priority === "droppable" ? !this.#hasRoomFor(text) : this.waiting >= this.#limits.essentialEvents) {
      this.#missed += 1;
      return false;
    }
    this.#missed = 0;
    this.#lastId = id;
    this.#events.push({ id, kind, text, isObsolete, ...(priority === "essential" && { isEssential: true }) });
    this.#addBytes(text.length);
    this.#trimDelivered();
    return true;
  }

  /** Counts dropped messages, which the next event reports. */
  addMissed(count: number): void {
    this.#missed += count;
  }

  /** Drops the events up to this id, which the client has received. */
  acknowledge(id: number): void {
    // Remove them in one splice, because shifting one at a time would move the remaining events each time.
    for (const { text } of this.#events.splice(0, this.#indexAfter(id))) this.#addBytes(-text.length);
    this.#deliveredId = Math.max(this.#deliveredId, Math.min(id, this.#lastId));
  }

  /** Returns the events after this id, and marks all events as delivered. */
  takeAfter(id: number): readonly InboxEvent[] {
    const events = this.#events
      .slice(this.#indexAfter(id))
      .filter(({ isObsolete }) => isObsolete?.() !== true);
    this.#deliveredId = this.#lastId;
    this.#shrinkToShare();
    return events;
  }

  /** Releases the shared budget when the session ends. The remaining events can still be read. */
  close(): void {
    this.#shared?.budget.release(this.#bytes);
    this.#shared = undefined;
  }

  /** Id of the last delivered event. A client that gives no id resumes after it. */
  get deliveredId(): number {
    return this.#deliveredId;
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ inboxBytes: this.#bytes });
    gauges.holds({ inboxBytes: sumOf(this.#events, ({ text }) => text.length) });
  }

  #indexAfter(id: number): number {
    const first = this.#events[0]?.id ?? 0;
    return Math.max(0, id + 1 - first);
  }

  #hasRoomFor(text: string): boolean {
    const { inboxBytes, inboxEvents } = this.#limits;
    const from = this.#indexAfter(this.#deliveredId);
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

  /** Drops delivered events when the shared budget runs low, to leave room for other sessions' undelivered events. */
  #shrinkToShare(): void {
    if (this.#shared === undefined) return;
    const { budget, shareBytes } = this.#shared;
    while (
      this.#bytes > shareBytes &&
      budget.used > budget.bytes / 2 &&
      this.#events[0]?.isEssential !== true
    )
      this.#dropOldest();
  }

  #addBytes(bytes: number): void {
    this.#bytes += bytes;
    this.#shared?.budget.take(bytes);
  }

  #trimDelivered(): void {
    const { inboxBytes, inboxEvents } = this.#limits;
    while (
      (this.#events.length > inboxEvents || this.#bytes > inboxBytes) &&
      (this.#events[0]?.id ?? Number.POSITIVE_INFINITY) <= this.#deliveredId
    )
      this.#dropOldest();
  }

  #dropOldest(): void {
    this.#addBytes(-(this.#events.shift()?.text.length ?? 0));
  }
}
