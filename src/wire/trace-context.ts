import { isTraceContext } from "../kernel/telemetry/telemetry.ts";
import { type Field, OMITTED } from "./schema.ts";

/** The span that sent a message. It takes no byte if there is none. An invalid one is ignored, so that the message still arrives. */
export const traceContext: Field<string | undefined> = {
  read: (value) => (isTraceContext(value) ? value : undefined),
  write: (value) => value ?? OMITTED,
};
