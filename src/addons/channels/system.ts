import { randomBytes } from "node:crypto";
import { type Cancel, type Clock, MAX_TIMER_MS } from "../../kernel/clock.ts";

export const monotonicMs = (): number => performance.now();
export const wallMs = (): number => Date.now();

/** The real clocks and timers. The timers do not keep the OS process alive. */
export const clock: Clock = {
  now: () => ({ monotonicMs: monotonicMs(), wallMs: wallMs() }),
  monotonicMs,
  after,
  endOfTurn: (run) => void setImmediate(run),
};

function after(delayMs: number, run: () => void): Cancel {
  // `setTimeout` fires immediately if the delay exceeds `MAX_TIMER_MS`.
  if (delayMs > MAX_TIMER_MS) {
    let cancel = after(MAX_TIMER_MS, () => {
      cancel = after(delayMs - MAX_TIMER_MS, run);
    });
    return () => cancel();
  }
  const timer = setTimeout(run, Math.max(0, Math.ceil(delayMs))).unref();
  return () => clearTimeout(timer);
}

/** Returns so many cryptographically random bytes, as base64url. */
export function randomText(bytes: number): string {
  return randomBytes(bytes).toString("base64url");
}

/** Rejects if a callback of the application has not settled after `limits.connectMs`. */
export function withinConnectMs<T>(callback: string, connectMs: number, result: PromiseLike<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancel = after(connectMs, () =>
      reject(new Error(`${callback} timed out (limits.connectMs is ${connectMs}).`)),
    );
    void Promise.resolve(result).then(resolve, reject).then(cancel);
  });
}
