import type { MiddlewareHandler } from "hono";
import type { ServiceEnv } from "./context.ts";

/** Appends a newline to JSON responses, so that a shell prompt does not follow the response on the same line. */
export const withTrailingNewline: MiddlewareHandler<ServiceEnv> = async (c, next) => {
  const json = (value: unknown, status?: number, headers?: Readonly<Record<string, string>>) =>
    c.body(`${JSON.stringify(value)}\n`, status as 200, { "content-type": "application/json", ...headers });
  Object.assign(c, { json });
  await next();
};
