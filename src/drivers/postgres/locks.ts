import type { StoreRequest } from "../../features/objects/store.ts";
import { exponentialBackoff } from "../../kernel/random.ts";
import { monotonicNow, pause } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { isLockTimeout } from "./errors.ts";

/** Another transaction has locked the object's row, and nothing was changed. */
export const LOCKED = Symbol("locked");

/** A `catch` handler that turns a lock timeout into `LOCKED`. @throws any other error */
export function asLocked(error: unknown): typeof LOCKED {
  if (isLockTimeout(error)) return LOCKED;
  throw error;
}

const RETRY_MS = { first: 2, last: 250 } as const;

/**
 * Retries while a row is locked, without holding a connection in between, so that other objects are not blocked.
 *
 * @throws Error shortly before the deadline, because a plain timeout would not mention the lock
 */
export async function retryWhileLocked<T>(
  { timeoutMs }: StoreRequest,
  attempt: (wasLocked: boolean) => Promise<T | typeof LOCKED>,
): Promise<T> {
  const endsAtMs = monotonicNow(realClock) + timeoutMs * 0.9;
  for (let tries = 0; ; tries += 1) {
    const result = await attempt(tries > 0);
    if (result !== LOCKED) return result;
    const delayMs = exponentialBackoff(RETRY_MS, tries);
    if (monotonicNow(realClock) + delayMs >= endsAtMs)
      throw new Error(
        "The object's row in PostgreSQL is locked by another transaction. Find it in pg_stat_activity, and end it.",
      );
    await pause(realClock, delayMs);
  }
}
