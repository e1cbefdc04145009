import { inspect, types } from "node:util";
import { messageOf } from "./errors.ts";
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

const MAX_CAUSES = 4;
/** Under Jest, the errors of Node.js itself belong to another realm, where `instanceof` fails. */
const isError = (value: unknown): value is Error => value instanceof Error || types.isNativeError(value);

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
  const fields = Object.entries({ level, library: "rollcall", message, ...details });
  const printable = Object.fromEntries(fields.map(([key, value]) => [key, toPrintable(value)]));
  process.stderr.write(`${JSON.stringify(printable)}\n`);
}

/** Users' code can throw anything, such as a cycle. A value that JSON cannot hold must not cost the line its other fields. */
function toPrintable(value: unknown): unknown {
  try {
    return JSON.parse(JSON.stringify({ value }, jsonReplacer)).value;
  } catch {
    try {
      return inspect(value, { depth: 1 });
    } catch {
      return messageOf(value);
    }
  }
}

function jsonReplacer(_key: string, value: unknown): unknown {
  if (isError(value)) return stackOf(value, MAX_CAUSES);
  if (typeof value === "bigint" || typeof value === "symbol") return value.toString();
  return value instanceof Map || value instanceof Set ? [...value] : value;
}

function stackOf({ cause, message, stack }: Error, causes: number): string {
  const own = typeof stack === "string" ? stack : message;
  return causes > 0 && isError(cause) ? `${own}\nCaused by: ${stackOf(cause, causes - 1)}` : own;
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
