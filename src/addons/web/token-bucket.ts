/** A token bucket that starts full. It has no clock: callers pass a monotonic time in milliseconds. */
export class TokenBucket {
  readonly #perSecond: number;
  readonly #burst: number;
  #tokens: number;
  #atMs: number;

  constructor(perSecond: number, burst: number, nowMs: number) {
    this.#perSecond = perSecond;
    this.#burst = burst;
    this.#tokens = burst;
    this.#atMs = nowMs;
  }

  /**
   * Takes a token, if there is one.
   *
   * @returns 0 if it took a token, else the milliseconds until the next one
   */
  take(nowMs: number): number {
    const left = Math.min(this.#burst, this.#tokens + ((nowMs - this.#atMs) * this.#perSecond) / 1_000);
    this.#tokens = left >= 1 ? left - 1 : left;
    this.#atMs = nowMs;
    return left >= 1 ? 0 : Math.ceil(((1 - left) * 1_000) / this.#perSecond);
  }
}
