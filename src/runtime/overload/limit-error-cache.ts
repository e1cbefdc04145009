import type { LimitExceededError } from "../../kernel/errors/errors.ts";
import type { Clock } from "../../kernel/time/clock.ts";

/**
 * Shares one error among all requests that a limit refuses in one event-loop turn. An error with a stack trace costs about as
 * much as the request would, so a burst of refusals would otherwise stall the node too.
 */
export class LimitErrorCache {
  readonly #clock: Clock;
  readonly #errors = new Map<string, LimitExceededError>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param kind the cache key, which must be the same for errors with the same message */
  error(kind: string, make: () => LimitExceededError): LimitExceededError {
    let error = this.#errors.get(kind);
    if (error !== undefined) return error;
    if (this.#errors.size === 0) this.#clock.endOfTurn(() => this.#errors.clear());
    error = make();
    this.#errors.set(kind, error);
    return error;
  }
}
