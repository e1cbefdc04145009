import { BoundedQueue } from "../../kernel/collections/bounded-queue.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import type { BridgeLimits } from "./types.ts";

/** Far below `limits.mailbox`. One turn of the event loop can read 100,000 small messages from a socket. */
const MESSAGES_PER_TURN = 256;

/** Spreads a burst over turns of the event loop, in order, so that mailboxes can empty in between. */
export class Backlog {
  readonly #clock: Clock;
  readonly #limits: Readonly<Record<keyof BridgeLimits, number>>;
  /** Limited by `pendingMessages`. */
  readonly #queue = new BoundedQueue<{ deliver(): void; bytes: number }>();
  #bytes = 0;
  #deliveredInTurn = 0;

  constructor(clock: Clock, limits: Readonly<Record<keyof BridgeLimits, number>>) {
    this.#clock = clock;
    this.#limits = limits;
  }

  get length(): number {
    return this.#queue.length;
  }

  add(deliver: () => void, bytes: number): void {
    this.#queue.push({ deliver, bytes });
    this.#bytes += bytes;
    this.#deliverSome();
  }

  clear(): void {
    this.#queue.clear();
    this.#bytes = 0;
  }

  #deliverSome(): void {
    const { pendingBytes, pendingMessages } = this.#limits;
    // Past a limit, the oldest message is delivered early. Dropping it would fail a listener that can keep up.
    while (
      this.#deliveredInTurn < MESSAGES_PER_TURN ||
      this.length > pendingMessages ||
      this.#bytes > pendingBytes
    ) {
      const next = this.#queue.shift();
      if (next === undefined) return;
      if (this.#deliveredInTurn === 0) this.#clock.endOfTurn(this.#nextTurn);
      this.#deliveredInTurn += 1;
      this.#bytes -= next.bytes;
      next.deliver();
    }
  }

  readonly #nextTurn = (): void => {
    this.#deliveredInTurn = 0;
    this.#deliverSome();
  };
}
