import { InvalidArgumentError } from "../errors/errors.ts";

/** Maximum length of a name, group or scope, in UTF-8 bytes. Any non-empty Unicode string up to this length is valid. */
export const MAX_NAME_BYTES = 512;

/** Validates a user-supplied name, group or scope. Lone surrogates are rejected, because they have no UTF-8 encoding. */
export function checkText(value: unknown, path: string, maxBytes = MAX_NAME_BYTES): string {
  if (isText(value, maxBytes)) return value;
  throw new InvalidArgumentError(
    path,
    value,
    `a non-empty string of at most ${maxBytes} bytes (valid Unicode)`,
  );
}

export function isText(value: unknown, maxBytes = MAX_NAME_BYTES): value is string {
  return typeof value === "string" && value !== "" && isShortEnough(value, maxBytes) && value.isWellFormed();
}

/** Copies a string. V8 may store a substring as a slice that keeps its parent string, such as a whole request, in memory. */
export function copyString(text: string): string {
  // `join` copies its parts into a new string, whereas `+` would only reference them.
  return text.length < MIN_SLICE_LENGTH ? text : [text.slice(0, 1), text.slice(1)].join("");
}

/** V8 copies shorter substrings instead of slicing them. */
const MIN_SLICE_LENGTH = 13;

function isShortEnough(value: string, maxBytes: number): boolean {
  // A UTF-16 code unit takes at most three bytes of UTF-8, so most strings need no exact count.
  return value.length * 3 <= maxBytes || (value.length <= maxBytes && Buffer.byteLength(value) <= maxBytes);
}
