import type { Problem } from "../web/problem.ts";

/** Returns the headers of an error response, including those that HTTP requires for its status (RFC 9110, 15.5). */
export function headersOf(problem: Problem): Readonly<Record<string, string>> {
  return { "content-type": "application/problem+json", ...requiredHeaders(problem) };
}

function requiredHeaders(problem: Problem): Readonly<Record<string, string>> {
  const { allow, code, codings, retryAfterMs } = problem;
  if (code === "UNAUTHENTICATED") return { "www-authenticate": 'Bearer realm="rollcall"' };
  // Node does not override this header, so without `close` the connection would stay open even if the client asked to close it.
  if (code === "UPGRADE_REQUIRED") return { connection: "upgrade, close", upgrade: "websocket" };
  // Close the connection instead of waiting for the rest of the body.
  if (code === "BODY_TOO_LARGE") return { connection: "close" };
  if (Array.isArray(allow)) return { allow: allow.join(", ") };
  if (Array.isArray(codings)) return { "accept-encoding": codings.join(", ") };
  if (typeof retryAfterMs === "number") return { "retry-after": String(Math.ceil(retryAfterMs / 1_000)) };
  return {};
}
