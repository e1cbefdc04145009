import type { Clock } from "../../../kernel/time/clock.ts";

/** Time budget for stream writes per turn of the event loop. Everything else, including heartbeats, waits meanwhile. */
const TURN_MS = 20;
/** Approximate size budget per turn of the event loop, because the kernel also needs time to copy the data. */
const TURN_CHARS = 1024 * 1024;
/** Fixed cost charged for each step, in characters, so that steps that write little or nothing still count. */
const STEP_CHARS = 1024;

/** A stream that writes one chunk at a time. */
export interface ChunkWriter {
  /** Writes about one chunk. Returns the number of characters written, or 0 if there is no data or the client is not ready. */
  step(): number;
}

/**
 * Schedules stream writes round-robin, one chunk at a time, within a budget per turn of the event loop. After a server restart,
 * thousands of clients may request a table of many megabytes at once.
 */
export class WriteScheduler {
  readonly #clock: Clock;
  /** Streams waiting to write, in round-robin order. */
  readonly #waiting = new Set<ChunkWriter>();
  #chars = 0;
  #startMs: number | undefined;
  #isRunning = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Queues the stream until it has nothing more to write. Writing starts immediately if this turn has budget left. */
  schedule(writer: ChunkWriter): void {
    this.#waiting.add(writer);
    if (!this.#isRunning) this.#run();
  }

  #run(): void {
    this.#beginTurn();
    this.#isRunning = true;
    try {
      // A stream that is added again moves to the end of the queue.
      for (const writer of this.#waiting) {
        if (this.#isBudgetSpent()) return;
        this.#waiting.delete(writer);
        const chars = writer.step();
        this.#chars += chars + STEP_CHARS;
        if (chars > 0) this.#waiting.add(writer);
      }
    } finally {
      this.#isRunning = false;
    }
  }

  #beginTurn(): void {
    if (this.#startMs !== undefined) return;
    this.#startMs = this.#clock.now().monotonicMs;
    this.#chars = 0;
    this.#clock.endOfTurn(() => {
      this.#startMs = undefined;
      if (this.#waiting.size > 0) this.#run();
    });
  }

  #isBudgetSpent(): boolean {
    if (this.#chars >= TURN_CHARS) return true;
    return this.#startMs !== undefined && this.#clock.now().monotonicMs - this.#startMs >= TURN_MS;
  }
}
