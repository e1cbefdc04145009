import { monotonicNow } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import type { StoreRequest } from "../store.ts";
import { withDeadline } from "./request.ts";

/**
 * A check that must pass before a store is used. Concurrent requests share one run. Only success is cached: after a failure or a
 * timeout, the next request runs the check again.
 */
export class CachedCheck {
  readonly #check: (request: StoreRequest) => Promise<void>;
  readonly #validMs: number;
  #running: Promise<void> | undefined;
  #validUntilMs = Number.NEGATIVE_INFINITY;

  /** @param validMs how long a success is cached. Default: until `reset()` */
  constructor(check: (request: StoreRequest) => Promise<void>, validMs = Number.POSITIVE_INFINITY) {
    this.#check = check;
    this.#validMs = validMs;
  }

  /**
   * Returns undefined if a success is cached, and otherwise the running check. A new run gets the timeout of the request that
   * starts it.
   *
   * @throws what the check throws; StoreTimeoutError
   */
  ensure({ timeoutMs }: Pick<StoreRequest, "timeoutMs">): Promise<void> | undefined {
    if (monotonicNow(realClock) < this.#validUntilMs) return undefined;
    this.#running ??= this.#run(timeoutMs);
    return this.#running;
  }

  /** Clears the cached success, so that the next request runs the check again. */
  reset(): void {
    this.#validUntilMs = Number.NEGATIVE_INFINITY;
  }

  async #run(timeoutMs: number): Promise<void> {
    try {
      await withDeadline(timeoutMs, this.#check);
      this.#validUntilMs = monotonicNow(realClock) + this.#validMs;
    } finally {
      this.#running = undefined;
    }
  }
}
