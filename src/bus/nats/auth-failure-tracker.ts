/**
 * How long a server may reject credentials that it accepted before. Long enough for a late auth service or a credentials renewal.
 */
const AUTH_GRACE_MS = 60_000;
/** A gap this long between rejections restarts the timer. Longer than a connection attempt to a silent server. */
const RESET_AFTER_MS = 15_000;

/** Decides when credentials that were once accepted count as revoked. */
export class AuthFailureTracker {
  #firstMs: number | undefined;
  #lastMs = 0;

  /**
   * Records a rejection.
   * @returns true if the credentials have been rejected for too long
   */
  refused(nowMs: number): boolean {
    if (this.#firstMs === undefined || nowMs - this.#lastMs > RESET_AFTER_MS) this.#firstMs = nowMs;
    this.#lastMs = nowMs;
    return nowMs - this.#firstMs >= AUTH_GRACE_MS;
  }

  accepted(): void {
    this.#firstMs = undefined;
  }
}
