import { BoundedQueue } from "../../kernel/collections/bounded-queue.ts";

/** Limits concurrent operations. Waiters run in arrival order. */
export class Semaphore {
  #free: number;
  readonly #waiting = new BoundedQueue<() => void>();

  constructor(count: number) {
    this.#free = count;
  }

  /** @throws the signal's reason if it has aborted by the time a slot is free. Work that has started is not interrupted */
  async run<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      signal?.throwIfAborted();
      return await work();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#free += 1;
      else next();
    }
  }
}
