import type { Outcome } from "../../index.ts";
import { toJson } from "./json.ts";

/** The reply to an event or a call. `json` is Phoenix's `response`. */
export interface Reply {
  readonly status: "ok" | "error";
  readonly json: string;
}

/** Rollcall's errors about a state or a result have the code of invalid input. Only their text survives the bus. */
const ABOUT_THE_SERVER = /^(?:The state of the object|self\.state|answer)\b/;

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
  const { code, message } = (error ?? {}) as { readonly code?: unknown; readonly message?: unknown };
  return code === "REFUSED" || (code === "INVALID_ARGUMENT" && !ABOUT_THE_SERVER.test(String(message)));
}

export function isRefusal(error: unknown): boolean {
  return isForClient(error) && error.code === "REFUSED";
}
