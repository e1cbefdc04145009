import { messageOf } from "../errors/errors.ts";
import { hashText } from "../hash.ts";
import type { TracePosition } from "../telemetry/span-context.ts";
import { type Clock, monotonicNow } from "../time/clock.ts";
import { looseFields } from "../validation/unknown-fields.ts";
import type { TracingLogger } from "./logger.ts";
import { WarningFilter } from "./warning-filter.ts";

/** The lines of each kind are counted for this long. */
const LOG_INTERVAL_MS = 60_000;
/** Clients can make up object types, and each type is a kind of its own. */
const MAX_KINDS = 10_000;
/** The most lines a minute that all sources get for one kind of warning. Thousands of jobs can fail at once. */
const MAX_SOURCE_LINES = 100;
/** The most different errors a minute that one source logs. Texts that contain an id all differ, and must not use up the total. */
const MAX_ERRORS_PER_SOURCE = 5;

/** A frame of a stack that is neither in a library nor in the runtime. */
const PROGRAM_FRAME = /^ +at (?!.*(?:node_modules|node:|<anonymous>\)?$)).+$/gm;

/**
 * The user's code that failed, which gets lines of its own: a name, or a function. Thousands of closures must not use up the total,
 * so those of the same code that fail at the same place are one source.
 */
type Source = string | ((...args: never[]) => unknown);

/**
 * Logs each kind of warning at most `maxLines` times a minute, since it may occur thousands of times a second. The stats count every
 * occurrence.
 */
export class LogLimiter {
  readonly #logger: TracingLogger;
  readonly #clock: Clock;
  readonly #filter: WarningFilter;
  readonly #maxLines: number;
  // Each holds at most MAX_KINDS hashes. Failing code cannot evict the kinds of `#filter`.
  readonly #sources = new WarningFilter(LOG_INTERVAL_MS, 1, MAX_KINDS);
  readonly #errors = new WarningFilter(LOG_INTERVAL_MS, 1, MAX_KINDS);
  readonly #errorsPerSource = new WarningFilter(LOG_INTERVAL_MS, MAX_ERRORS_PER_SOURCE, MAX_KINDS);
  readonly #functionsPerSource = new WarningFilter(LOG_INTERVAL_MS, MAX_ERRORS_PER_SOURCE, MAX_KINDS);
  /** When the current interval of each function began. */
  readonly #failedAtMs = new WeakMap<object, number>();
  readonly #total = new WarningFilter(LOG_INTERVAL_MS, MAX_SOURCE_LINES, MAX_KINDS);

  constructor(logger: TracingLogger, clock: Clock, maxLines = 1) {
    this.#logger = logger;
    this.#clock = clock;
    this.#maxLines = maxLines;
    this.#filter = new WarningFilter(LOG_INTERVAL_MS, maxLines, MAX_KINDS);
  }

  /** @param message a constant string. Together with `details.object` and `details.event`, it identifies the kind of warning */
  warn(details: object, message: string, trace?: TracePosition, source?: Source): void {
    this.#log("warn", details, message, trace, source);
  }

  /** @param message as with `warn` */
  error(details: object, message: string, source?: Source): void {
    this.#log("error", details, message, undefined, source);
  }

  /** @param message as with `warn` */
  info(details: object, message: string): void {
    this.#log("info", details, message);
  }

  #log(level: keyof TracingLogger, details: object, message: string, trace?: TracePosition, source?: Source) {
    const { error, event, object = "" } = looseFields<"error" | "event" | "object">(details);
    const kind = `${object} ${typeof event === "string" ? event : ""} ${message}`;
    const nowMs = monotonicNow(this.#clock);
    let admitted = source === undefined ? undefined : this.#admitSource(kind, source, error, nowMs);
    // If a kind has several lines, a source's repeats may use them too.
    if (source === undefined || this.#maxLines > 1) admitted = this.#filter.admit(kind, nowMs) ?? admitted;
    if (admitted === undefined) return;
    const { suppressed } = admitted;
    this.#logger[level](
      suppressed === undefined ? details : { ...details, sinceLast: suppressed + 1 },
      message,
      trace,
    );
  }

  #admitSource(kind: string, source: Source, error: unknown, nowMs: number) {
    const isName = typeof source === "string";
    const code = isName ? source : source.name + Function.prototype.toString.call(source) + placeOf(error);
    const key = `${hashText(`${kind} ${code}`)}`;
    const text = `${hashText(`${key} ${messageOf(error)}`)}`;
    const isNew = this.#errors.allows(text, nowMs);
    const isAmongFirst = isNew && this.#errorsPerSource.allows(key, nowMs);
    // Different handlers behind one wrapper are one source if their errors have no stack, or only that of a library.
    const isOwnLine =
      isNew && !isName && this.#isFirstOf(source, nowMs) && this.#functionsPerSource.allows(key, nowMs);
    const admitted = this.#sources.admit(key, nowMs) ?? (isAmongFirst || isOwnLine ? {} : undefined);
    return admitted !== undefined && this.#total.allows(kind, nowMs) ? admitted : undefined;
  }

  #isFirstOf(source: object, nowMs: number): boolean {
    const isFirst = nowMs - (this.#failedAtMs.get(source) ?? Number.NEGATIVE_INFINITY) >= LOG_INTERVAL_MS;
    if (isFirst) this.#failedAtMs.set(source, nowMs);
    return isFirst;
  }
}

/** Returns the program's line that threw, and its caller, because the first may be in a function that all handlers use. */
function placeOf(error: unknown): string {
  try {
    return (error instanceof Error && error.stack?.match(PROGRAM_FRAME)?.slice(0, 2).join()) || "";
  } catch {
    // The user's error has a getter that throws, or a stack that is not a string.
    return "";
  }
}
