import { SetsByKey } from "../../../kernel/collections/sets-by-key.ts";
import type { Cancel, Clock } from "../../../kernel/time/clock.ts";
import type { FeedConnection } from "../broadcast/feed.ts";

/** Transports do not report when a client has read, so full connections are polled. */
const POLL_MS = 20;
/** A value waits until unread frames take at most this part of the room that it leaves. Replies need the rest. */
const UNREAD_SHARE = 1 / 4;

/** A client that needs a whole value. */
export interface WaitingValue {
  bytes(): number;
  send(): void;
}

/** The values that wait for room on their connections, at most one per join. They take turns, so a busy one starves no other. */
export class SendQueue {
  readonly outboundBytes: number;
  readonly #clock: Clock;
  readonly #waiting = new SetsByKey<FeedConnection, WaitingValue>();
  #cancelPoll: Cancel | undefined;

  constructor(clock: Clock, outboundBytes: number) {
    this.#clock = clock;
    this.outboundBytes = outboundBytes;
  }

  hasRoom(connection: FeedConnection, bytes: number): boolean {
    return this.#fits(connection, bytes) && this.#waiting.get(connection).size === 0;
  }

  add(connection: FeedConnection, value: WaitingValue): void {
    this.#waiting.add(connection, value);
    this.#pollLater();
  }

  delete(connection: FeedConnection, value: WaitingValue): void {
    this.#waiting.delete(connection, value);
    if (this.#waiting.size > 0) return;
    this.#cancelPoll?.();
    this.#cancelPoll = undefined;
  }

  #fits({ unreadBytes }: FeedConnection, bytes: number): boolean {
    return unreadBytes <= Math.max(0, this.outboundBytes - bytes) * UNREAD_SHARE;
  }

  #pollLater(): void {
    this.#cancelPoll ??= this.#clock.after(POLL_MS, () => {
      this.#cancelPoll = undefined;
      this.#pollLater();
      for (const connection of this.#waiting.keys())
        for (const value of this.#waiting.get(connection)) {
          if (!this.#fits(connection, value.bytes())) break;
          this.delete(connection, value);
          value.send();
        }
    });
  }
}
