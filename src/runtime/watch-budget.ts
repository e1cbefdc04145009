import { type Clock, monotonicNow } from "../kernel/clock.ts";
import { EvictingBudget } from "../kernel/evicting-budget.ts";
import { memoryOfEvent } from "../kernel/memory-estimate.ts";
import { Budget } from "./run-queue.ts";
import { deferred } from "./waits.ts";

export interface QueuedEvent<T> {
  readonly event: T;
  readonly bytes: number;
  /** In how many queues it waits. */
  readers: number;
}

/** The memory of the events that wait for readers. Readers share an event, so it counts once. */
export class WatchBudget extends EvictingBudget {
  /** An event is offered to all its readers in a row. */
  #latest: QueuedEvent<unknown> | undefined;

  /** Apart from that of callbacks: a node that is short of CPU would otherwise read one event per turn. */
  readonly #time: Budget;
  #nextTurn: Promise<void> | undefined;

  constructor(watchBytes: number, clock: Clock) {
    super("watchBytes", watchBytes);
    this.#time = new Budget(
      () => monotonicNow(clock),
      () => {
        const { promise, resolve } = deferred<void>();
        this.#nextTurn = promise;
        clock.endOfTurn(() => {
          this.#time.renew();
          resolve();
        });
      },
    );
  }

  /** What a reader awaits before it takes a queued event, so that its loop lets the event loop turn. Undefined: nothing. */
  pause(): Promise<void> | undefined {
    return this.#time.take() ? undefined : this.#nextTurn;
  }

  hold<T>(event: T): QueuedEvent<T> {
    if (this.#latest === undefined || this.#latest.event !== event)
      this.#latest = { event, bytes: memoryOfEvent(event), readers: 0 };
    const queued = this.#latest as QueuedEvent<T>;
    if (queued.readers === 0) this.take(queued.bytes);
    queued.readers += 1;
    return queued;
  }

  drop(queued: QueuedEvent<unknown>): void {
    queued.readers -= 1;
    if (queued.readers === 0) this.release(queued.bytes);
  }
}
