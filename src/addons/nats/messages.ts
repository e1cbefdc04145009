import { headers, type Msg, type MsgHdrs, type NatsConnection } from "nats";
import { LimitExceededError, messageOf } from "../../kernel/errors/errors.ts";
import { JsonLossError, readJson } from "../../kernel/text/json.ts";
import { ServiceError } from "../web/problem.ts";

export const ERROR_HEADER = "Nats-Service-Error";
export const STATUS_HEADER = "Nats-Service-Error-Code";
export const NOT_STARTED = { outcome: "none" } as const;

const UTF8 = new TextDecoder("utf-8", { fatal: true });

/** Returns undefined for an empty body. @throws ServiceError for bad or lossy JSON */
export function parseBody({ data }: Msg): unknown {
  try {
    return data.length === 0 ? undefined : readJson(UTF8.decode(data));
  } catch (error) {
    if (error instanceof JsonLossError) throw new ServiceError("BAD_REQUEST", error.message, NOT_STARTED);
    throw new ServiceError("BAD_JSON", `The body is not valid JSON: ${messageOf(error)}`, NOT_STARTED);
  }
}

/** Returns the fields for a log line. An error of `parseBody` may quote the body, so only its code is logged. */
export function logFieldsOf(error: unknown): object {
  return error instanceof ServiceError ? { code: error.code } : { error };
}

/** @throws LimitExceededError if the body and the headers exceed the server's `max_payload` */
export function encodeBody({ info }: NatsConnection, json: string, sentHeaders?: MsgHdrs): Uint8Array {
  const body = Buffer.from(json);
  const size = body.length + (sentHeaders === undefined ? 0 : String(sentHeaders).length);
  const allowed = info?.max_payload ?? Number.POSITIVE_INFINITY;
  if (size <= allowed) return body;
  throw new LimitExceededError(
    "max_payload",
    allowed,
    `The message has ${size} bytes`,
    `NATS's max_payload is ${allowed}`,
  );
}

/** Returns false if the message has no reply subject, the connection is closed, or the reply is too large. */
export function tryRespond(message: Msg, body: object, options?: { headers: MsgHdrs }): boolean {
  try {
    return message.respond(JSON.stringify(body), options);
  } catch {
    return false;
  }
}

/** Leaves out empty values. */
export function toHeaders(values: Readonly<Record<string, string | undefined>>): MsgHdrs {
  const all = headers();
  for (const [name, value] of Object.entries(values)) if (value) all.set(name, value);
  return all;
}

/** Finds a header in any letter case. */
export function headerOf(message: Msg, name: string): string | undefined {
  try {
    const key = message.headers?.keys().find((each) => each.toLowerCase() === name.toLowerCase());
    return key && message.headers?.get(key);
  } catch {
    // The client parses headers lazily, and throws if they are malformed.
    return undefined;
  }
}

export function traceContextOf(message: Msg): string | undefined {
  const [parent, state] = [headerOf(message, "traceparent"), headerOf(message, "tracestate")];
  return parent && state ? `${parent} ${state}` : parent;
}

export function traceHeadersOf(context: string): MsgHdrs {
  const [traceparent, ...state] = context.split(" ");
  return toHeaders({ traceparent, tracestate: state.join(" ") });
}
