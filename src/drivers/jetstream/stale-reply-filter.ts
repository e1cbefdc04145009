/**
 * Identifies replies that arrive too late to be trusted. A partitioned stream leader keeps accepting entries. On nats-server 2.9
 * it applies them when it rejoins, but only to its own copy, and so answers old requests. So after a period without replies, all
 * requests sent until then count as late. Later requests are seen by all nodes.
 */
export class StaleReplyFilter {
  readonly #timeoutMs: number;
  /** When the current wait without any reply began. */
  #sinceMs: number | undefined;
  #lastSent = 0;
  #lateUpTo = 0;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  onSent(number: number, nowMs: number): void {
    this.#lastSent = number;
    this.#sinceMs ??= nowMs;
  }

  /** True if a request has been pending for too long without any reply. */
  hasTimedOut(nowMs: number): boolean {
    return this.#sinceMs !== undefined && nowMs - this.#sinceMs > this.#timeoutMs;
  }

  /**
   * Records that this entry has been read back.
   * @returns true if it came too late
   */
  isLate(number: number, nowMs: number): boolean {
    if (this.hasTimedOut(nowMs)) this.#lateUpTo = this.#lastSent;
    this.#sinceMs = number < this.#lastSent ? nowMs : undefined;
    return number <= this.#lateUpTo;
  }
}
