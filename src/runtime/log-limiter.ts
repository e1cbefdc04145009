import { type Clock, monotonicNow } from "../kernel/clock.ts";
import type { Logger } from "./logger.ts";

/** A warning is not repeated for this long. */
const LOG_INTERVAL_MS = 60_000;

/**
 * Logs each kind of warning at most once a minute, since it may occur thousands of times a second. The stats count every
 * occurrence.
 */
export class LogLimiter {
  readonly #logger: Logger;
  readonly #clock: Clock;
  /** When each kind of warning was last logged, and how often it was suppressed since then. */
  readonly #lastLogged = new Map<string, { atMs: number; suppressed: number }>();

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /** @param message a constant string. Together with the type in `details.object`, it identifies the kind of warning */
  warn(details: object, message: string): void {
    this.#log("warn", details, message);
  }

  /** @param message as with `warn` */
  error(details: object, message: string): void {
    this.#log("error", details, message);
  }

  #log(level: "warn" | "error", details: object, message: string): void {
    const nowMs = monotonicNow(this.#clock);
    const kind = "object" in details ? `${details.object} ${message}` : message;
    const last = this.#lastLogged.get(kind);
    if (last !== undefined && nowMs - last.atMs < LOG_INTERVAL_MS) {
      last.suppressed += 1;
      return;
    }
    this.#lastLogged.set(kind, { atMs: nowMs, suppressed: 0 });
    this.#logger[level](
      last === undefined ? details : { ...details, sinceLast: last.suppressed + 1 },
      message,
    );
  }
}
