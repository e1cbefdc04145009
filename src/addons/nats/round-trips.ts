import type { NatsConnection } from "nats";
import type { Clock, Now } from "../../kernel/time/clock.ts";

/** How often a feed checks its connection. */
export const CHECK_MS = 250;
/** How long an answered ping counts, from when it was sent. */
export const RECENT_MS = 3_000;
/** Five seconds. Pings are counted instead of time, so that a blocked event loop is not blamed on the server. */
const MAX_UNANSWERED = 20;

/** Pings the server for all feeds of a bridge. `connection.info` is also set while a server is silent, or refuses the login. */
export class ServerRoundTrips {
  readonly #connection: NatsConnection;
  readonly #clock: Clock;
  #sentAtMs = Number.NEGATIVE_INFINITY;
  #confirmedAt: Now;
  #unanswered = 0;
  #inFlight = 0;
  #gaps = 0;

  constructor(connection: NatsConnection, clock: Clock) {
    this.#connection = connection;
    this.#clock = clock;
    this.#confirmedAt = clock.now();
  }

  get isConnected(): boolean {
    return this.#connection.info !== undefined && this.#unanswered < MAX_UNANSWERED;
  }

  /** Changes with each reconnect. */
  get socketId(): string {
    const { info } = this.#connection;
    return `${info?.server_id} ${info?.client_id}`;
  }

  /** Returns a function that says whether there has been a recent round trip at all times since this call. */
  watch(): () => boolean {
    const gaps = this.#gaps;
    return () => gaps === this.#gaps && this.#isRecent();
  }

  /** A pong waits behind the messages of a burst, so those count as signs of life. */
  heard(): void {
    this.#unanswered = 0;
  }

  tick(): void {
    const { monotonicMs } = this.#clock.now();
    if (monotonicMs - this.#sentAtMs < CHECK_MS * 0.9) return;
    this.#sentAtMs = monotonicMs;
    this.#unanswered += 1;
    if (this.#inFlight < MAX_UNANSWERED) void this.ping();
  }

  /** Resolves with false if the connection breaks before the server has answered. */
  async ping(): Promise<boolean> {
    const sentAt = this.#clock.now();
    this.#inFlight += 1;
    try {
      await this.#connection.flush();
      if (!this.#isRecent()) this.#gaps += 1;
      this.#confirmedAt = sentAt;
      this.heard();
      return true;
    } catch {
      return false;
    } finally {
      this.#inFlight -= 1;
    }
  }

  #isRecent(): boolean {
    const [now, then] = [this.#clock.now(), this.#confirmedAt];
    // The monotonic clock stands still while a machine sleeps.
    return Math.max(now.monotonicMs - then.monotonicMs, now.wallMs - then.wallMs) < RECENT_MS;
  }
}
