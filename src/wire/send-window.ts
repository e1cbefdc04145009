export interface WindowSettings {
  readonly minBytes: number;
  readonly startBytes: number;
  /** The queueing delay, on top of the shortest round trip, above which the window shrinks. See `QUEUE_SHARE`. */
  readonly delayMs: number;
}

/** A large window that goes unused for this long returns to its initial size, because the path may have become slower. */
const UNUSED_MS = 2_000;

/**
 * On a long path, data may queue for this share of the round trip. A window is sent in bursts, so with a shorter queue it could
 * never grow enough to fill the path.
 */
const QUEUE_SHARE = 0.5;

/**
 * Limits the bytes that are sent but not yet confirmed, like TCP's congestion window. It grows while confirmations keep up, and
 * halves when they lag. So a fast path is fully used, and on a slow path a heartbeat waits only briefly behind data. A position
 * is the total number of bytes sent so far.
 */
export class SendWindow {
  readonly #settings: WindowSettings;
  #size: number;
  /** The three positions never decrease, and neither of the other two exceeds `#sent`. */
  #sent: number;
  #requestedUpTo: number;
  #confirmed: number;
  /** Unanswered requests for confirmation, by rising position up to `#requestedUpTo`. */
  #requests: { readonly position: number; readonly atMs: number }[] = [];
  /** Bytes confirmed since the last `resize`. */
  #progress = 0;
  /** True if at least half of the window has been in use since the last `resize`. */
  #isUsed = false;
  #usedAtMs = 0;
  #roundTripMs = Number.POSITIVE_INFINITY;

  constructor(settings: WindowSettings, position = 0) {
    this.#settings = settings;
    this.#size = settings.startBytes;
    this.#sent = position;
    this.#requestedUpTo = position;
    this.#confirmed = position;
  }

  get position(): number {
    return this.#sent;
  }

  /** Bytes sent but not yet confirmed. */
  get bytes(): number {
    return this.#sent - this.#confirmed;
  }

  /** True if another frame may be sent, whatever its size. */
  get hasRoom(): boolean {
    return this.bytes < this.#size;
  }

  /** Bytes sent since the last request for confirmation. */
  get unrequestedBytes(): number {
    return this.#sent - this.#requestedUpTo;
  }

  get needsAckRequest(): boolean {
    return this.unrequestedBytes >= (this.hasRoom ? this.#size / 4 : 1);
  }

  /** True if any bytes were confirmed since the last `resize`. */
  get hasProgress(): boolean {
    return this.#progress > 0;
  }

  /** When the oldest unanswered request was made. */
  get oldestRequestAtMs(): number | undefined {
    return this.#requests[0]?.atMs;
  }

  add(bytes: number): void {
    this.#sent += bytes;
    if (2 * this.bytes >= this.#size) this.#isUsed = true;
  }

  /**
   * Records a request to confirm everything sent so far.
   * @returns the position to be confirmed
   */
  recordAckRequest(nowMs: number): number {
    if (this.#sent > this.#requestedUpTo) this.#requests.push({ position: this.#sent, atMs: nowMs });
    this.#requestedUpTo = this.#sent;
    return this.#sent;
  }

  /** Records a confirmation. Confirmations are cumulative, so losing an earlier one is harmless. */
  confirm(position: number, nowMs: number): void {
    if (position <= this.#confirmed || position > this.#sent) return;
    this.#progress += position - this.#confirmed;
    this.#confirmed = position;
    for (let first = this.#requests[0]; first && first.position <= position; first = this.#requests[0]) {
      this.#roundTripMs = Math.min(this.#roundTripMs, nowMs - first.atMs);
      this.#requests.shift();
    }
  }

  /**
   * Adjusts the window size. Call it after all confirmations of an event-loop turn. Only data that is still unconfirmed then
   * counts as late, because a long turn on either side delays all confirmations together and says nothing about the path.
   *
   * @param ownDelayMs delay to ignore because this node was busy
   */
  resize(nowMs: number, maxBytes: number, ownDelayMs = 0): void {
    const { minBytes, startBytes } = this.#settings;
    const pathMs = Number.isFinite(this.#roundTripMs) ? this.#roundTripMs : 0;
    const delayMs = Math.max(this.#settings.delayMs, QUEUE_SHARE * pathMs);
    const queuedMs = nowMs - (this.oldestRequestAtMs ?? nowMs) - this.#roundTripMs - ownDelayMs;
    if (queuedMs > delayMs) {
      this.#size = Math.max(minBytes, this.#size / 2);
    } else if (this.#isUsed) {
      // The window can double within one round trip, so stop growing well before the delay limit.
      const growth = queuedMs < delayMs / 4 ? this.#progress : 0;
      this.#size = Math.max(minBytes, Math.min(maxBytes, this.#size + growth));
      this.#usedAtMs = nowMs;
    } else if (nowMs - this.#usedAtMs > UNUSED_MS) {
      this.#size = Math.min(this.#size, startBytes);
    }
    this.#progress = 0;
    this.#isUsed = 2 * this.bytes >= this.#size;
  }

  /** Resets the window after a disconnect: nothing is in flight, and the next path may differ. */
  reset(): void {
    this.#confirmed = this.#sent;
    this.#requestedUpTo = this.#sent;
    this.#requests = [];
    this.#progress = 0;
    this.#size = this.#settings.startBytes;
    this.#roundTripMs = Number.POSITIVE_INFINITY;
  }
}
