import { ErrorCode, NatsError } from "nats";
import { afterActiveTime } from "../../kernel/time/active-time.ts";
import { type Cancel, type Clock, monotonicNow, withStalls } from "../../kernel/time/clock.ts";
import { HEARTBEAT_MS, PACKAGE_TIMEOUT_MS, REPEAT_REQUEST_MS, SILENCE_TIMEOUT_MS } from "./limits.ts";

export type StallClock = Clock & { readonly stop: Cancel };

export function silenceTimeoutMs({ ttlMs }: { readonly ttlMs: number }): number {
  return Math.min(SILENCE_TIMEOUT_MS.max, Math.max(SILENCE_TIMEOUT_MS.min, ttlMs / 3));
}

/** Runs an operation of package `nats`, and fails with the package's timeout error after `ms` of listening time. */
export function withTimeout<T>(clock: Clock, ms: number, run: (timeout: number) => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const work = run(Math.max(ms, PACKAGE_TIMEOUT_MS));
    const cancel = afterActiveTime(clock, ms, () => reject(NatsError.errorForCode(ErrorCode.Timeout)));
    work.finally(cancel).then(resolve, reject);
  });
}

/** Repeats a request that JetStream may drop silently, until any attempt succeeds or the first one fails. */
export function withRepeats<T>(clock: Clock, run: (attempt: number) => Promise<T>): Promise<T> {
  let cancel: Cancel;
  return new Promise<T>((resolve, reject) => {
    const begin = (attempt: number): void => {
      cancel = afterActiveTime(clock, REPEAT_REQUEST_MS, () => begin(attempt + 1));
      run(attempt).then(resolve, attempt === 0 ? reject : () => undefined);
    };
    begin(0);
  }).finally(() => cancel());
}

/** Returns a clock whose listening time stands still while its timer is overdue. Unlike the node's, it works during `startNode`. */
export function measureStalls(clock: Clock): StallClock {
  let [totalMs, dueMs] = [0, Number.POSITIVE_INFINITY];
  let cancel: Cancel;
  const stalledMs = (): number => totalMs + Math.max(0, monotonicNow(clock) - dueMs);
  const tick = (): void => {
    totalMs = stalledMs();
    dueMs = monotonicNow(clock) + HEARTBEAT_MS;
    cancel = clock.after(HEARTBEAT_MS, tick);
  };
  tick();
  return { ...withStalls(clock, stalledMs), stop: () => cancel() };
}

export const listenedNow = (clock: Clock): number => clock.listenedMs?.() ?? monotonicNow(clock);
