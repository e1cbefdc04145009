import { createHash, randomBytes } from "node:crypto";
import { monotonicNow } from "../../kernel/time/clock.ts";
import { systemClock } from "../web/system-clock.ts";

const TEXTS_PER_DRAW = 128;

export { systemClock };
export const monotonicMs = (): number => monotonicNow(systemClock());
export const wallMs = (): number => systemClock().now().wallMs;

/** Returns so many cryptographically random bytes, as base64url. */
export function randomText(bytes: number): string {
  return randomBytes(bytes).toString("base64url");
}

/** Returns a function like `randomText` that draws many texts at once, which is cheaper. */
export function randomTexts(bytes: number): () => string {
  let pool = Buffer.alloc(0);
  let used = 0;
  return () => {
    if (used === pool.length) [pool, used] = [randomBytes(bytes * TEXTS_PER_DRAW), 0];
    used += bytes;
    return pool.toString("base64url", used - bytes, used);
  };
}

/** Returns the first characters of the SHA-256 of a value's JSON, as base64url. */
export function digestOf(value: unknown, chars: number): string {
  return createHash("sha256").update(JSON.stringify(value)).digest("base64url").slice(0, chars);
}

/** Rejects if a callback of the application has not settled after `limits.connectMs`. */
export function withinConnectMs<T>(callback: string, connectMs: number, result: PromiseLike<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancel = systemClock().after(connectMs, () =>
      reject(new Error(`${callback} timed out (limits.connectMs is ${connectMs}).`)),
    );
    void Promise.resolve(result).then(resolve, reject).then(cancel);
  });
}
