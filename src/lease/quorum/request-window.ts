import { MAX_REQUESTS, PACING, REQUEST_WINDOW } from "../limits.ts";
import type { QuorumCore } from "./core.ts";
import { type Batch, NameRequestQueue } from "./name-request-queue.ts";

interface WindowHooks {
  isGuarded(): boolean;
  transmit(batch: Batch): void;
}

/** Decides when the queued requests about names go to one server, so that a burst waits on its own node. */
export class RequestWindow {
  /** Emptied when the session or the connection ends. */
  readonly queue: NameRequestQueue;
  readonly #core: QuorumCore;
  readonly #server: number;
  readonly #hooks: WindowHooks;
  /** The numbers of the latest request, and of the latest answered one. Earlier ones no longer occupy the server, even if lost. */
  #sentUpTo = 0;
  #answeredUpTo = 0;
  /** See `PACING`. On the monotonic clock. */
  #pausedUntilMs = 0;

  constructor(core: QuorumCore, server: number, hooks: WindowHooks) {
    this.queue = new NameRequestQueue(core.itemsPerRequest);
    this.#core = core;
    this.#server = server;
    this.#hooks = hooks;
  }

  /** Counts a request of any kind, and returns its number. */
  occupy(): number {
    this.#sentUpTo += 1;
    return this.#sentUpTo;
  }

  /** Frees the places of all requests up to that number. */
  free(upTo = this.#sentUpTo): void {
    this.#answeredUpTo = Math.max(this.#answeredUpTo, upTo);
  }

  /** Sends as many queued requests as there is room for. */
  send(): void {
    // A waiting host of the embedded bus serves only reclaims, which have no time for one round trip after another.
    const size = this.#core.sharesClock && this.#hooks.isGuarded() ? MAX_REQUESTS / 2 : REQUEST_WINDOW;
    while (this.#sentUpTo - this.#answeredUpTo < size) {
      const batch = this.queue.take();
      if (batch === undefined) return;
      this.#hooks.transmit(batch);
    }
  }

  /** Like `send`, but follows `PACING`. */
  sendPaced(): void {
    const { latency, now, schedule } = this.#core;
    const isPaced = this.#sentUpTo - this.#answeredUpTo >= PACING.fromRequests;
    if (isPaced && now.monotonicMs < this.#pausedUntilMs) return;
    const sentBefore = this.#sentUpTo;
    this.send();
    if (!isPaced || this.#sentUpTo === sentBefore) return;
    this.#pausedUntilMs = now.monotonicMs + latency.roundTripMs(this.#server) / PACING.sendsPerRoundTrip;
    // The step that runs this task sends what has been queued by then.
    schedule.at(this.#pausedUntilMs, () => {});
  }
}
