import { brief, ERROR_CAUSES, ERROR_STACK_UNITS, thrownError } from "./reason.ts";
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

const stack = optional(brief(ERROR_STACK_UNITS));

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
export function traced(received: unknown, behind: Trace | undefined): unknown {
  if (behind === undefined) return received;
  let error = addStack(received, behind.stack);
  for (const cause of behind.causes) {
    if (error instanceof Error) addHidden(error, "cause", cause.error);
    error = addStack(cause.error, cause.stack);
  }
  return received;
}

function addStack(error: unknown, text: string | undefined): unknown {
  if (error instanceof Error && text !== undefined) addHidden(error, "stack", text);
  return error;
}

/** Defines a non-enumerable property, as on native errors. */
function addHidden(error: Error, key: "stack" | "cause", value: unknown): void {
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
