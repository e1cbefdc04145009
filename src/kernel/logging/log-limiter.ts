import type { TracePosition } from "../telemetry/span-context.ts";
import { type Clock, monotonicNow } from "../time/clock.ts";
import { looseFields } from "../validation/unknown-fields.ts";
import type { TracingLogger } from "./logger.ts";
import { WarningFilter } from "./warning-filter.ts";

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
  readonly #filter: WarningFilter;

  constructor(logger: TracingLogger, clock: Clock, maxLines = 1) {
    this.#logger = logger;
    this.#clock = clock;
    this.#filter = new WarningFilter(LOG_INTERVAL_MS, maxLines, MAX_KINDS);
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
    const { event, object = "" } = looseFields<"event" | "object">(details);
    const kind = `${object} ${typeof event === "string" ? event : ""} ${message}`;
    const admitted = this.#filter.admit(kind, monotonicNow(this.#clock));
    if (admitted === undefined) return;
    const { suppressed } = admitted;
    this.#logger[level](
      suppressed === undefined ? details : { ...details, sinceLast: suppressed + 1 },
      message,
      trace,
    );
  }
}
