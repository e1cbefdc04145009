import { evictOldest } from "../collections/evict-oldest.ts";
import type { TracePosition } from "../telemetry/span-context.ts";
import { type Clock, monotonicNow } from "../time/clock.ts";
import { looseFields } from "../validation/unknown-fields.ts";
import type { TracingLogger } from "./logger.ts";

/** The lines of each kind are counted for this long. */
const LOG_INTERVAL_MS = 60_000;
/** Clients can make up object types, and each type is a kind of its own. */
const MAX_KINDS = 10_000;

/**
 * Logs each kind of warning at most `maxLines` times a minute, since it may occur thousands of times a second. The stats count every
 * occurrence.
 */
export class LogLimiter {
  readonly #logger: TracingLogger;
  readonly #clock: Clock;
  readonly #maxLines: number;
  /** When the interval of each kind of warning began, and how often it has occurred since then. */
  readonly #intervals = new Map<string, { atMs: number; count: number }>();

  constructor(logger: TracingLogger, clock: Clock, maxLines = 1) {
    this.#logger = logger;
    this.#clock = clock;
    this.#maxLines = maxLines;
  }

  /** @param message a constant string. Together with `details.object` and `details.event`, it identifies the kind of warning */
  warn(details: object, message: string, trace?: TracePosition): void {
    this.#log("warn", details, message, trace);
  }

  /** @param message as with `warn` */
  error(details: object, message: string): void {
    this.#log("error", details, message);
  }

  /** @param message as with `warn` */
  info(details: object, message: string): void {
    this.#log("info", details, message);
  }

  #log(level: "info" | "warn" | "error", details: object, message: string, trace?: TracePosition): void {
    const nowMs = monotonicNow(this.#clock);
    const { event, object = "" } = looseFields<"event" | "object">(details);
    const kind = `${object} ${typeof event === "string" ? event : ""} ${message}`;
    const last = this.#intervals.get(kind);
    if (last !== undefined && nowMs - last.atMs < LOG_INTERVAL_MS) {
      last.count += 1;
      if (last.count <= this.#maxLines) this.#logger[level](details, message, trace);
      return;
    }
    this.#intervals.set(kind, { atMs: nowMs, count: 1 });
    evictOldest(this.#intervals, MAX_KINDS);
    this.#logger[level](
      last === undefined ? details : { ...details, sinceLast: Math.max(0, last.count - this.#maxLines) + 1 },
      message,
      trace,
    );
  }
}
