import { type Evictable, EvictingBudget } from "../../kernel/memory/evicting-budget.ts";
import { memoryOfEvent } from "../../kernel/memory/memory-estimate.ts";
import type { MemoryGauge } from "../../kernel/memory/memory-gauge.ts";
import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import { TimeBudget } from "../scheduling/run-queue.ts";
import { deferred } from "../waiting/waits.ts";

export interface QueuedEvent<T> {
  readonly event: T;
  readonly bytes: number;
  /** The part of that outside the heap. */
  readonly bufferBytes?: number | undefined;
  /** The number of reader queues that hold this event. */
  readers: number;
}

/** Accounts for the memory of the events queued for watch readers. Readers share an event, so it counts once. */
export class WatchBudget extends EvictingBudget {
  /** The last queued event. One cache entry is enough, because an event is pushed to all its readers in a row. */
  #latest: QueuedEvent<unknown> | undefined;

  /** Readers of topics in the order in which they passed the default count of unread messages. Each says if it still has as many. */
  readonly longQueues = new Map<Evictable, () => boolean>();

  /** Separate from the time budget of callbacks, because a CPU-bound node would otherwise read only one event per turn. */
  readonly #time: TimeBudget;
  readonly #clock: Clock;
  #nextTurn: Promise<void> | undefined;

  constructor(watchBytes: number, clock: Clock, gauge?: MemoryGauge) {
    super("watchBytes", watchBytes, gauge);
    this.#clock = clock;
    this.#time = new TimeBudget(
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

  /**
   * Returns a promise that a reader must await before its next event, to yield to the event loop. Undefined while there is
   * budget.
   */
  pause(): Promise<void> | undefined {
    return this.#time.take() ? undefined : this.#nextTurn;
  }

  /** Calls `run` at the end of the next turn, so after the event loop has run both timers and I/O. */
  afterFullTurn(run: () => void): void {
    this.#clock.endOfTurn(() => this.#clock.endOfTurn(run));
  }

  /** Ends the oldest of the `longQueues` first, so that a stuck reader does not cost another its burst. */
  override makeRoom(): void {
    for (const [reader, isLong] of this.longQueues) {
      if (isLong() && this.allows(this.used)) break;
      this.longQueues.delete(reader);
      if (isLong()) reader.evict();
    }
    super.makeRoom();
  }

  entryOf<T>(event: T): QueuedEvent<T> {
    if (this.#latest === undefined || this.#latest.event !== event)
      this.#latest = { event, bytes: memoryOfEvent(event), readers: 0 };
    return this.#latest as QueuedEvent<T>;
  }

  hold(queued: QueuedEvent<unknown>): void {
    queued.readers += 1;
    if (queued.readers > 1) return;
    this.take(queued.bytes);
    this.bufferBytes += queued.bufferBytes ?? 0;
  }

  drop(queued: QueuedEvent<unknown>): void {
    queued.readers -= 1;
    if (queued.readers > 0) return;
    this.release(queued.bytes);
    this.bufferBytes -= queued.bufferBytes ?? 0;
    if (queued === this.#latest) this.#latest = undefined;
  }
}
