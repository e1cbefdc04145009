import { EvictingBudget } from "../kernel/evicting-budget.ts";
import { memoryOfEvent } from "../kernel/memory-estimate.ts";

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

  constructor(watchBytes: number) {
    super("watchBytes", watchBytes);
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
