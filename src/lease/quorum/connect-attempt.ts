/** The latest attempt to connect to one server, as far as the store reports attempts. Times are on the monotonic clock. */
export class ConnectAttempt {
  /** Undefined if there is no attempt, if it failed, or if its connection has been lost since. */
  #beganMs: number | undefined;
  #connectedMs = Number.POSITIVE_INFINITY;

  get isPending(): boolean {
    return this.#beganMs !== undefined && this.#connectedMs === Number.POSITIVE_INFINITY;
  }

  /** Returns when the attempt succeeded: Infinity while it is pending, and -Infinity unless it began by `latestMs`. */
  connectedMsIfBegunBy(latestMs: number): number {
    const isInTime = this.#beganMs !== undefined && this.#beganMs <= latestMs;
    return isInTime ? this.#connectedMs : Number.NEGATIVE_INFINITY;
  }

  begin(nowMs: number): void {
    this.#beganMs ??= nowMs;
  }

  succeed(nowMs: number): void {
    this.#connectedMs = nowMs;
  }

  forget(): void {
    this.#beganMs = undefined;
    this.#connectedMs = Number.POSITIVE_INFINITY;
  }
}
