import { type Field, OMITTED } from "./schema.ts";

/** Printable ASCII, as in HTTP headers. The limit leaves room for a `tracestate` after the 55 characters of a `traceparent`. */
const TRACE_CONTEXT = /^[ -~]{1,512}$/;

export function isTraceContext(value: unknown): value is string {
  return typeof value === "string" && TRACE_CONTEXT.test(value);
}

/** The span that sent a message. It takes no byte if there is none. An invalid one is ignored, so that the message still arrives. */
export const traceContext: Field<string | undefined> = {
  read: (value) => (isTraceContext(value) ? value : undefined),
  write: (value) => value ?? OMITTED,
};
