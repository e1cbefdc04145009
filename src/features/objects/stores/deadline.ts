import { afterListening } from "../../../kernel/time/active-time.ts";
import type { Cancel, Clock } from "../../../kernel/time/clock.ts";
import { abortInEmptyContext } from "../../../kernel/user-code.ts";
import type { StoreRequest } from "../store.ts";

/** Timeout for the first attempt of a small store request. */
export const STORE_TIMEOUT_MS = 5_000;

/** Upper limit for extending a deadline, even if the reply is still arriving. */
const MAX_TRANSFER_MS = 600_000;

/** The slowest upload that a first try waits for: 1 MB/s. */
const BYTES_PER_MS = 1_000;

/** Returns the extra time allowed for uploading this many bytes. */
export function transferMs(bytes: number): number {
  return Math.floor(bytes / BYTES_PER_MS);
}

/** A store request timed out. It may have taken effect, or may still do so. */
export class StoreTimeoutError extends Error {
  constructor(timeoutMs: number) {
    super(`The store did not answer within ${Math.round(timeoutMs)} ms.`);
    this.name = "StoreTimeoutError";
  }
}

/** The timer of one request to a store. */
export class StoreDeadline implements StoreRequest {
  readonly timeoutMs: number;
  readonly #clock: Pick<Clock, "after" | "listenedMs">;
  readonly #onExpired: (error: StoreTimeoutError) => void;
  readonly #stalledMs: (() => number) | undefined;
  #cancel: Cancel;
  #waitedMs = 0;
  #isProgressing: (() => boolean) | undefined;
  /** Created on demand, because creating it takes longer than a whole request to a fast store. */
  #controller: AbortController | undefined;
  #error: StoreTimeoutError | undefined;

  /** @param stalledMs returns the time since the store answered an earlier request. Each such reply restarts the deadline */
  constructor(
    clock: Pick<Clock, "after" | "listenedMs">,
    timeoutMs: number,
    onExpired: (error: StoreTimeoutError) => void,
    stalledMs?: () => number,
  ) {
    this.#stalledMs = stalledMs;
    this.timeoutMs = timeoutMs;
    this.#clock = clock;
    this.#onExpired = onExpired;
    this.#cancel = afterListening(clock, timeoutMs, () => this.#expire(timeoutMs));
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#error !== undefined) this.#controller.abort(this.#error);
    return this.#controller.signal;
  }

  extendWhile(isProgressing: () => boolean): void {
    this.#isProgressing = isProgressing;
  }

  /** Cancels the timer once the request has settled. */
  clear(): void {
    this.#cancel();
  }

  #expire(afterMs: number): void {
    this.#waitedMs += afterMs;
    const stalledMs = this.#hasProgressed() ? 0 : (this.#stalledMs?.() ?? this.timeoutMs);
    const moreMs = Math.floor(this.timeoutMs - stalledMs);
    if (this.#waitedMs < MAX_TRANSFER_MS && moreMs > 0) {
      this.#cancel = afterListening(this.#clock, moreMs, () => this.#expire(moreMs));
      return;
    }
    this.#error = new StoreTimeoutError(this.#waitedMs);
    this.#onExpired(this.#error);
    if (this.#controller !== undefined) abortInEmptyContext(this.#controller, this.#error);
  }

  #hasProgressed(): boolean {
    try {
      return this.#isProgressing?.() === true;
    } catch {
      // A store's own function must not throw into a timer.
      return false;
    }
  }
}
