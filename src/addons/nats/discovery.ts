import { randomUUID } from "node:crypto";
import type { StandardSchema } from "../../kernel/validation/schema.ts";
import { tryRespond } from "./messages.ts";
import type { Route } from "./subscriber.ts";

/** The default queue group of NATS services in every language. */
export const QUEUE_GROUP = "q";

/** An exposed method, with its statistics. */
export interface Endpoint {
  readonly name: string;
  readonly subject: string;
  /** Set for a `checked` method. */
  readonly schema: StandardSchema | undefined;
  requests: number;
  errors: number;
  lastError: string;
  totalMs: number;
}

/** Answers `$SRV` requests as in NATS's ADR-32. The clients' own service API neither measures nor awaits asynchronous handlers. */
export function discoveryRoutes(
  name: string,
  version: string,
  endpoints: readonly Endpoint[],
  startedAtMs: number,
): Route[] {
  const id = randomUUID();
  const info = { description: "", endpoints: endpoints.map(infoOf) };
  const reports = {
    PING: () => ({}),
    INFO: () => info,
    STATS: () => ({ started: new Date(startedAtMs).toISOString(), endpoints: endpoints.map(statsOf) }),
  };
  return Object.entries(reports).flatMap(([verb, report]) => {
    const type = `io.nats.micro.v1.${verb.toLowerCase()}_response`;
    const handle: Route["handle"] = (message) =>
      tryRespond(message, { type, name, id, version, metadata: {}, ...report() });
    return ["", `.${name}`, `.${name}.${id}`].map((rest) => ({ subject: `$SRV.${verb}${rest}`, handle }));
  });
}

function infoOf({ name, schema, subject }: Endpoint): object {
  return { name, subject, queue_group: QUEUE_GROUP, metadata: { request_schema: jsonSchemaOf(schema) } };
}

function statsOf({ errors, lastError, name, requests, subject, totalMs }: Endpoint): object {
  const totalNs = Math.round(totalMs * 1e6);
  return {
    name,
    subject,
    queue_group: QUEUE_GROUP,
    num_requests: requests,
    num_errors: errors,
    last_error: lastError,
    processing_time: totalNs,
    average_processing_time: Math.round(totalNs / Math.max(1, requests)),
    data: null,
  };
}

function jsonSchemaOf(schema: StandardSchema | undefined): string | undefined {
  const standard = schema?.["~standard"] as { jsonSchema?: { input(options: object): unknown } } | undefined;
  try {
    return JSON.stringify(standard?.jsonSchema?.input({ target: "draft-2020-12" }));
  } catch {
    // JSON Schema cannot express every type, such as dates.
    return undefined;
  }
}
