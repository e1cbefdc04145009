import { type BackoffRange, exponentialBackoff, fraction } from "../kernel/random.ts";
import type { Cancel } from "../kernel/time/clock.ts";
import type { LeaseOpenOptions } from "./port.ts";
import type { LeaseReply } from "./requests.ts";

/** What a link to one lease server needs from its node. */
export type LinkDependencies = Pick<LeaseOpenOptions, "clientName" | "clock" | "random">;

/** The callbacks of `LeaseOpenOptions`, bound to one server. */
export interface LinkHandlers {
  onConnecting(): void;
  onConnectFailed(reason?: string): void;
  onConnected(): void;
  onDisconnected(): void;
  onReply(id: number, reply: LeaseReply): void;
  onWarning(message: string): void;
}

export function handlersOf(server: number, options: LeaseOpenOptions): LinkHandlers {
  return {
    onConnecting: () => options.onConnecting?.(server),
    onConnectFailed: (...reason) => options.onConnectFailed?.(server, ...reason),
    onConnected: () => options.onConnected(server),
    onDisconnected: () => options.onDisconnected(server),
    onReply: (id, reply) => options.onReply(server, id, reply),
    onWarning: (message) => options.onWarning(server, message),
  };
}

/** While a lease may still be alive, the pause between attempts is at most this fraction of `ttlMs`. */
const DIALS_PER_TTL = 40;

/** Schedules reconnection attempts: forever, with exponential backoff, and with jitter so that nodes do not all retry at once. */
export class ReconnectBackoff {
  readonly #node: LinkDependencies;
  readonly #delayMs: BackoffRange;
  readonly #ttlMs: number;
  #attempts = 0;
  #outageBeganMs = 0;
  #dialedMs = Number.NEGATIVE_INFINITY;
  #cancel: Cancel = () => undefined;

  /**
   * @param delayMs the first and the last cap on the random delay between attempts
   * @param ttlMs how long after a disconnect leases can still be saved. Attempts stay frequent for that long.
   */
  constructor(node: LinkDependencies, delayMs: BackoffRange, ttlMs = 0) {
    this.#ttlMs = ttlMs;
    this.#node = node;
    this.#delayMs = delayMs;
  }

  schedule(dial: () => void): void {
    const { clock, random } = this.#node;
    const nowMs = clock.now().monotonicMs;
    if (this.#attempts === 0) this.#outageBeganMs = nowMs;
    let backoffMs = exponentialBackoff(this.#delayMs, this.#attempts);
    if (nowMs < this.#outageBeganMs + this.#ttlMs)
      backoffMs = Math.min(backoffMs, this.#ttlMs / DIALS_PER_TTL);
    // An attempt that timed out has waited already. A further pause could outlast a lease after the stall is over.
    const capMs = Math.max(this.#delayMs.first, backoffMs - (nowMs - this.#dialedMs));
    this.#cancel = clock.after(capMs * fraction(random), () => {
      this.#dialedMs = clock.now().monotonicMs;
      dial();
    });
    this.#attempts += 1;
  }

  reset(): void {
    this.#attempts = 0;
  }

  stop(): void {
    this.#cancel();
  }
}
