import type { MiddlewareHandler } from "hono";
import { isPrototypePolluted, withoutPollution } from "../../kernel/validation/strict-object.ts";
import { replaceMethod, type ServiceEnv } from "./context.ts";

/** Nested request objects that the service validates. Message payloads are left unchanged. */
const NESTED_KEYS = ["target", "to"];

/** Strips properties inherited from a polluted `Object.prototype` from a request, because its schema would reject them. */
export function sanitizeRequest(json: unknown): unknown {
  if (!isPrototypePolluted() || typeof json !== "object" || json === null) return json;
  const request = withoutPollution(json) as Record<string, unknown>;
  for (const key of NESTED_KEYS) if (key in request) request[key] = withoutPollution(request[key]);
  return request;
}

/** Works around a polluted `Object.prototype`: Hono would treat its properties as headers of every response, and fail. */
export const withOwnKeys: MiddlewareHandler<ServiceEnv> = async (c, next) => {
  if (isPrototypePolluted()) {
    const answer = (body: string | null, status?: number, headers?: Readonly<Record<string, string>>) =>
      c.newResponse(body, { status: status as 200, headers: new Headers(headers) });
    const read = c.req.json.bind(c.req);
    replaceMethod(c, "body", answer);
    c.req.json = async <T>() => sanitizeRequest(await read()) as T;
  }
  await next();
};
