import type { NodeId } from "../kernel/ids.ts";
import type { Cancel, Clock } from "../kernel/time/clock.ts";

/** No wait lasts longer, so that a waiter notices when its receiver has moved or stalled, or its own work has ended. */
const MAX_WAIT_MS = 250;

/** How full the outbox may be, as a share of `limits.outboundBytes`, for a waiter to go on. */
const SHARE = {
  /** A backlog then moves in batches, and is not refused again after each message. */
  backlog: 7 / 8,
  /** States leave room for the node's other messages. */
  state: 1 / 2,
} as const;

interface Waiter {
  readonly to: NodeId;
  /** The size of a state. Undefined for a backlog, which may take all the room that there is. */
  readonly bytes: number | undefined;
  /** The value of `#shrinks` when it began to wait. */
  readonly since: number;
  readonly resume: (hasRoom: boolean) => void;
}

interface RoomPort {
  queuedBytes(): number;
  /** The bytes that wait for other nodes that have stopped reading. */
  silentBytes(except: NodeId): number;
  /** True if the outbox would accept this many more bytes for the node. */
  admits(bytes: number, to: NodeId): boolean;
}

/**
 * The one way to wait for room in the outbox. When the outbox shrinks, the waiters go on, oldest first. One that has no room holds
 * up only those for the same node. A waiter stands for a sender's own bounded queue, or for a call, so those limits bound them.
 */
export class OutboxRoom {
  readonly #clock: Clock;
  readonly #limitBytes: number;
  readonly #outbox: RoomPort;
  readonly #waiters = new Set<Waiter>();
  #shrinks = 0;
  /** What the outbox will hold once the reserved messages have reached it, a few microtasks later. 0 at the start of a turn. */
  #expectedBytes = 0;
  #isTurnEndDue = false;
  #cancelTimer: Cancel | undefined;

  constructor(clock: Clock, limitBytes: number, outbox: RoomPort) {
    this.#clock = clock;
    this.#limitBytes = limitBytes;
    this.#outbox = outbox;
  }

  /** True if the outbox is filled to at most this share, and has room for `bytes` more. */
  has(to: NodeId, share: number, bytes = 0): boolean {
    const reservedBytes = Math.max(0, this.#expectedBytes - this.#outbox.queuedBytes());
    const spareBytes = this.#limitBytes * (1 - share) - this.#outbox.silentBytes(to);
    // A message that exceeds the whole limit must go on too, to get its error.
    return this.#outbox.admits(reservedBytes + Math.max(spareBytes, Math.min(bytes, this.#limitBytes)), to);
  }

  /** Counts a message that reaches the outbox later in this turn, as a reply does. */
  reserve(bytes: number): void {
    this.#expectedBytes = Math.max(this.#expectedBytes, this.#outbox.queuedBytes()) + bytes;
    this.#continueNextTurn();
  }

  /** For a backlog whose first message was refused. Resolves when it is time to try again. */
  wait(to: NodeId): Promise<unknown> {
    return this.#enqueue(to, undefined);
  }

  /** Reserves room for a state, or a piece of one. Returns undefined if there is room now. Otherwise it waits while `isWanted`. */
  take(to: NodeId, bytes: number, isWanted: () => boolean): Promise<void> | undefined {
    if (this.has(to, SHARE.state, bytes)) return void this.reserve(bytes);
    const wait = async (): Promise<void> => {
      for (let hasRoom = false; !hasRoom && isWanted(); ) hasRoom = await this.#enqueue(to, bytes);
    };
    return wait();
  }

  /** Called when the bus has confirmed data, or a queue was dropped. */
  shrunk(): void {
    if (this.#waiters.size === 0) return;
    this.#shrinks += 1;
    this.#resume();
  }

  /** Ends all waits, with or without room. Those that wait again keep their order. */
  endWaits(): void {
    this.shrunk();
    for (const waiter of this.#waiters) this.#end(waiter, false);
  }

  #enqueue(to: NodeId, bytes: number | undefined): Promise<boolean> {
    this.#cancelTimer ??= this.#clock.after(MAX_WAIT_MS, () => this.endWaits());
    return new Promise((resume) => this.#waiters.add({ to, bytes, since: this.#shrinks, resume }));
  }

  #resume(): void {
    const full = new Set<NodeId>();
    for (const waiter of this.#waiters) {
      const { bytes, since, to } = waiter;
      // Nothing has changed since this one was refused, so it would be refused again in every turn.
      if (since === this.#shrinks) return;
      if (full.has(to) || !this.has(to, bytes === undefined ? SHARE.backlog : SHARE.state, bytes)) {
        full.add(to);
        continue;
      }
      this.#end(waiter, true);
      this.reserve(bytes ?? 0);
      // If this backlog takes all the room, the next waiter must still be ahead of it afterwards.
      if (bytes === undefined) return;
    }
  }

  #end(waiter: Waiter, hasRoom: boolean): void {
    this.#waiters.delete(waiter);
    waiter.resume(hasRoom);
    if (this.#waiters.size > 0) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #continueNextTurn(): void {
    if (this.#isTurnEndDue) return;
    this.#isTurnEndDue = true;
    this.#clock.endOfTurn(() => {
      this.#isTurnEndDue = false;
      this.#expectedBytes = 0;
      this.#resume();
    });
  }
}
