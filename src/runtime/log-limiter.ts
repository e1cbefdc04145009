import { type Clock, monotonicNow } from "../kernel/clock.ts";
import { evictOldest } from "../kernel/evict-oldest.ts";
import type { TracingLogger } from "../kernel/logger.ts";
import type { TracePosition } from "../kernel/span-context.ts";

/** A warning is not repeated for this long. */
const LOG_INTERVAL_MS = 60_000;
/** Clients can make up object types, and each type is a kind of its own. */
const MAX_KINDS = 10_000;

/**
 * Logs each kind of warning at most once a minute, since it may occur thousands of times a second. The stats count every
 * occurrence.
 */
export class LogLimiter {
  readonly #logger: TracingLogger;
  readonly #clock: Clock;
  /** When each kind of warning was last logged, and how often it was suppressed since then. */
  readonly #lastLogged = new Map<string, { atMs: number; suppressed: number }>();

  constructor(logger: TracingLogger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /** @param message a constant string. Together with the type in `details.object`, it identifies the kind of warning */
  warn(details: object, message: string, trace?: TracePosition): void {
    this.#log("warn", details, message, trace);
  }

  /** @param message as with `warn` */
  error(details: object, message: string): void {
    this.#log("error", details, message);
  }

  #log(level: "warn" | "error", details: object, message: string, trace?: TracePosition): void {
    const nowMs = monotonicNow(this.#clock);
    const kind = "object" in details ? `${details.object} ${message}` : message;
    const last = this.#lastLogged.get(kind);
    if (last !== undefined && nowMs - last.atMs < LOG_INTERVAL_MS) {
      last.suppressed += 1;
      return;
    }
    this.#lastLogged.set(kind, { atMs: nowMs, suppressed: 0 });
    evictOldest(this.#lastLogged, MAX_KINDS);
    this.#logger[level](
      last === undefined ? details : { ...details, sinceLast: last.suppressed + 1 },
      message,
      trace,
    );
  }
}
