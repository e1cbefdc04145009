import { inTraceOnly, type TracePosition } from "./span-context.ts";
import { runCaught } from "./user-code.ts";

/** The logger that a node writes to. A pino logger fits this interface. */
export interface Logger {
  debug(details: object, message: string): void;
  info(details: object, message: string): void;
  warn(details: object, message: string): void;
  error(details: object, message: string): void;
}

type LogLevel = keyof Logger;

/** A logger that writes a line about a call or message within its trace, so that the user's logger can add the trace id. */
export type TracingLogger = Record<
  LogLevel,
  (details: object, message: string, trace?: TracePosition) => void
>;

/** The default logger. It writes one line of JSON to standard error for each warning and error, and ignores the other levels. */
export const warningsToStderr: Logger = {
  debug() {},
  info() {},
  warn: (details, message) => writeLine("warn", details, message),
  error: (details, message) => writeLine("error", details, message),
};

function writeLine(level: LogLevel, details: object, message: string): void {
  process.stderr.write(`${lineOf({ level, library: "rollcall", message, ...details })}\n`);
}

function lineOf(record: Readonly<Record<string, unknown>>): string {
  try {
    return JSON.stringify(record, jsonReplacer);
  } catch {
    // The details have a circular reference, which a user's error may contain.
    return JSON.stringify({ level: record["level"], library: record["library"], message: record["message"] });
  }
}

function jsonReplacer(_key: string, value: unknown): unknown {
  if (value instanceof Error) return value.stack ?? value.message;
  if (typeof value === "bigint") return value.toString();
  return value instanceof Map ? [...value] : value;
}

/** Wraps a user's logger so that it never throws, because it is called from places that cannot handle an error. */
export function safeLogger(logger: Logger): TracingLogger {
  const guard =
    (level: LogLevel) =>
    (details: object, message: string, trace?: TracePosition): void =>
      // Drop the current async context, or a logger that adds request ids would blame an unrelated request. Its errors cannot be
      // reported.
      void runCaught(
        () => inTraceOnly(trace, () => logger[level](details, message)),
        () => undefined,
      );
  return { debug: guard("debug"), info: guard("info"), warn: guard("warn"), error: guard("error") };
}
