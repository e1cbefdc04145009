import { BoundedQueue } from "../kernel/bounded-queue.ts";
import type { ByteBudget, MemoryLimit } from "../kernel/byte-budget.ts";
import { type Gauges, sumOf } from "../kernel/gauges.ts";
import { Delivery } from "./delivery.ts";

/** A placeholder for a call that has expired in the middle of the queue. */
export const EXPIRED = new Delivery({ content: undefined, bytes: 0 }, undefined);

/** How often expired calls are removed from a queue that does not move. */
export const SWEEP_MS = 500;

/** The memory of one queue slot. */
const SLOT_BYTES = 8;

/** Counts the messages dropped just before message number `before`. There are never more gaps than queued messages. */
interface Gap {
  readonly before: number;
  missed: number;
}

/** The message queue of one process. It also accounts for the memory of queued messages and of those being handled. */
export class Mailbox {
  readonly #capacity: number;
  length = 0;
  /** The oldest message is not in the queue, so that a process that keeps up needs none. */
  first: Delivery | undefined;
  #rest: BoundedQueue<Delivery> | undefined;
  readonly #inbound: ByteBudget;
  #gaps: Gap[] | undefined;
  #accepted = 0;
  /** How many messages have left the queue. */
  dequeuedCount = 0;
  /** How many of the queued messages are calls. */
  calls = 0;
  queuedBytes = 0;
  #heldBytes = 0;

  constructor(capacity: number, inbound: ByteBudget) {
    this.#capacity = capacity;
    this.#inbound = inbound;
  }

  /** Fast path for most messages: true if the mailbox uses less than a sixteenth of each limit, and the node less than half. */
  hasAmpleRoom({ bytes }: Delivery, mailboxBytes: MemoryLimit): boolean {
    return (
      this.length * 16 < this.#capacity &&
      (this.queuedBytes + bytes) * 16 < mailboxBytes.bytes &&
      this.#inbound.isAmple(bytes)
    );
  }

  /** Returns the limit that this message would exceed, if any. */
  limitReached(
    { bytes }: Delivery,
    mailboxBytes: MemoryLimit,
  ): "mailbox" | "mailboxBytes" | "inboundBytes" | undefined {
    if (this.length === this.#capacity) return "mailbox";
    if (!mailboxBytes.allows(this.queuedBytes + bytes) && this.queuedBytes > 0) return "mailboxBytes";
    // A process may hold at most twice the free memory. So any number of slow processes still leave room for those that keep up.
    const { used } = this.#inbound;
    const freeBytes = this.#inbound.allowedAt(used + bytes) - used;
    const fits = this.#heldBytes === 0 ? freeBytes > 0 : this.#heldBytes + bytes <= 2 * freeBytes;
    return fits ? undefined : "inboundBytes";
  }

  /** Queues a message. The caller must have checked `limitReached`. */
  push(delivery: Delivery): void {
    const { bytes } = delivery;
    if (this.length === 0) this.first = delivery;
    else {
      this.#rest ??= new BoundedQueue({ name: "mailbox", items: this.#capacity });
      this.#rest.push(delivery);
    }
    this.length += 1;
    this.#accepted += 1;
    if (delivery.reply !== undefined) this.calls += 1;
    this.queuedBytes += bytes;
    this.#heldBytes += bytes;
    this.#inbound.take(delivery.holders === 0 ? bytes + SLOT_BYTES : SLOT_BYTES);
    delivery.holders += 1;
  }

  /** The memory of the message stays counted until `release`. */
  shift(): Delivery | undefined {
    const delivery = this.first;
    if (delivery === undefined) return undefined;
    this.length -= 1;
    this.first = this.length === 0 ? undefined : this.#rest?.shift();
    this.dequeuedCount += 1;
    if (delivery !== EXPIRED) this.#dequeued(delivery);
    return delivery;
  }

  release(delivery: Delivery): void {
    const { bytes } = delivery;
    this.#heldBytes -= bytes;
    delivery.holders -= 1;
    this.#inbound.release(delivery.holders === 0 ? bytes + SLOT_BYTES : SLOT_BYTES);
  }

  /** Releases the message of a call whose handler is still running, but no longer needs it. */
  discard(call: Delivery): void {
    this.#heldBytes -= call.bytes;
    this.#inbound.release(call.bytes);
    call.discard();
  }

  /** Removes and releases the calls for which `isExpired` is true. */
  removeCalls(isExpired: (delivery: Delivery) => boolean): void {
    const replace = (delivery: Delivery): Delivery => {
      if (delivery.reply === undefined || !isExpired(delivery)) return delivery;
      this.#dequeued(delivery);
      this.release(delivery);
      return EXPIRED;
    };
    this.first &&= replace(this.first);
    this.#rest?.replace(replace);
    while (this.first === EXPIRED) this.shift();
  }

  noteDropped(): void {
    this.#gaps ??= [];
    const last = this.#gaps.at(-1);
    if (last?.before === this.#accepted) last.missed += 1;
    else this.#gaps.push({ before: this.#accepted, missed: 1 });
  }

  /** Returns and resets the number of messages that were dropped before the most recently dequeued message. */
  takeMissed(): number {
    return this.#gaps === undefined ? 0 : this.#takeGaps(this.#gaps);
  }

  readGauges(gauges: Gauges, running: readonly (Delivery | undefined)[]): void {
    const queued = [...this].filter((delivery) => delivery !== EXPIRED);
    const queuedBytes = sumOf(queued, ({ bytes }) => bytes);
    gauges.counts({ mailboxCalls: this.calls, mailboxBytes: this.queuedBytes, heldBytes: this.#heldBytes });
    gauges.holds({
      mailboxCalls: queued.filter(({ reply }) => reply !== undefined).length,
      mailboxBytes: queuedBytes,
      heldBytes: queuedBytes + sumOf(running, (delivery) => delivery?.bytes ?? 0),
    });
  }

  #takeGaps(gaps: Gap[]): number {
    let missed = 0;
    while ((gaps[0]?.before ?? this.dequeuedCount) < this.dequeuedCount) missed += gaps.shift()?.missed ?? 0;
    return missed;
  }

  *[Symbol.iterator](): IterableIterator<Delivery> {
    if (this.first !== undefined) yield this.first;
    yield* this.#rest ?? [];
  }

  #dequeued(delivery: Delivery): void {
    if (delivery.reply !== undefined) this.calls -= 1;
    this.queuedBytes -= delivery.bytes;
  }
}
