import { ERROR_CAUSES, ERROR_STACK_UNITS, thrownError, truncatedText } from "./reason.ts";
import { type Field, list, optional, tuple } from "./schema.ts";

/** The stack of the error that a call failed with, and its chain of causes, nearest first. */
export interface Trace {
  readonly stack: string | undefined;
  readonly causes: readonly Cause[];
}

interface Cause {
  /** May be any value, since any value can be thrown. */
  readonly error: unknown;
  readonly stack: string | undefined;
}

const stack = optional(truncatedText(ERROR_STACK_UNITS));

/** Sent only with a failed call. Exit reasons omit it, because they go to every node and stay in tables. */
export const trace: Field<Trace> = tuple({
  stack,
  causes: list(tuple({ error: thrownError, stack }), ERROR_CAUSES),
});

/** Extracts the trace, or returns undefined if `thrown` is not an `Error`. Never throws, even if the error's getters do. */
export function traceOf(thrown: unknown): Trace | undefined {
  if (!(thrown instanceof Error)) return undefined;
  const causes: Cause[] = [];
  for (let error: unknown = thrown; error instanceof Error && causes.length < ERROR_CAUSES; ) {
    error = read(error, "cause");
    if (error === undefined) break;
    causes.push({ error, stack: stackOf(error) });
  }
  return { stack: stackOf(thrown), causes };
}

/** Attaches the stack and the causes to a received error, and returns it. */
export function attachTrace(received: unknown, remoteTrace: Trace | undefined): unknown {
  if (remoteTrace === undefined) return received;
  let error = addStack(received, remoteTrace.stack);
  for (const cause of remoteTrace.causes) {
    if (error instanceof Error) defineNonEnumerable(error, "cause", cause.error);
    error = addStack(cause.error, cause.stack);
  }
  return received;
}

function addStack(error: unknown, text: string | undefined): unknown {
  if (error instanceof Error && text !== undefined) defineNonEnumerable(error, "stack", text);
  return error;
}

/** Defines a non-enumerable property, as on native errors. */
function defineNonEnumerable(error: Error, key: "stack" | "cause", value: unknown): void {
  Object.defineProperty(error, key, { value, writable: true, configurable: true, enumerable: false });
}

function stackOf(error: unknown): string | undefined {
  const text = error instanceof Error ? read(error, "stack") : undefined;
  return typeof text === "string" && text !== "" ? text : undefined;
}

function read(error: Error, key: "stack" | "cause"): unknown {
  try {
    return error[key];
  } catch {
    return undefined;
  }
}
