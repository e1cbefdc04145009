import type { Outcome } from "../index.ts";
import { toJson } from "./json.ts";

/** The reply to an event or a call. `json` is Phoenix's `response`. */
export interface Reply {
  readonly status: "ok" | "error";
  readonly json: string;
}

/** @throws InvalidArgumentError if the value is not plain JSON */
export function okReply(value: unknown): Reply {
  return { status: "ok", json: value === undefined ? "{}" : `{"value":${toJson(value, "result")}}` };
}

export function errorReply(error: unknown, outcome: Outcome): Reply {
  const details = isForClient(error) ? { code: error.code, message: String(error.message) } : undefined;
  return { status: "error", json: JSON.stringify({ outcome, ...details }) };
}

/** True if the error's code says that the client may read its message. Any other message could reveal the server's secrets. */
export function isForClient(error: unknown): error is { readonly code: string; readonly message: unknown } {
  const { code } = (error ?? {}) as { readonly code?: unknown };
  return code === "REFUSED" || code === "INVALID_ARGUMENT";
}
