import type { ClientMessage } from "./messages.ts";
import { decodeBinaryHeader, decodeText, MalformedFrameError } from "./wire.ts";

// What can be known of a client's frame before its payload is parsed, which is the costly part.

/** A frame from a client: text, or binary. */
export type Incoming = string | Uint8Array;
export type Header = Omit<ClientMessage, "payload">;

/** The text up to the fourth comma that is not in a string. Each character can match in only one way, so it never backtracks far. */
const HEADER = /^(?:[^",]{0,1000}(?:"(?:[^"\\]|\\.)*"[^",]{0,1000})?,){4}/;
const [QUOTE, COMMA, COLON, BRACKET, BACKSLASH, BRACE] = Buffer.from('",:[\\{');

/** @throws MalformedFrameError */
export function decodeHeader(frame: Incoming): Header {
  if (typeof frame !== "string") return decodeBinaryHeader(frame);
  const [start] = HEADER.exec(frame) ?? [];
  if (start === undefined) throw new MalformedFrameError("A text frame must be a JSON array of five items.");
  return decodeText(`${start}null]`, 0);
}

/** Estimates the number of values and keys in a JSON text. The time to parse and validate it grows with them. */
export function countValues(text: string): number {
  let values = 0;
  for (let index = 0; index < text.length; index += 1) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) index = endOfString(text, index);
    else if (code === COMMA || code === COLON || code === BRACKET || code === BRACE) values += 1;
  }
  return values;
}

function endOfString(text: string, start: number): number {
  for (let end = text.indexOf('"', start + 1); end >= 0; end = text.indexOf('"', end + 1)) {
    let backslashes = 0;
    while (text.charCodeAt(end - backslashes - 1) === BACKSLASH) backslashes += 1;
    if (backslashes % 2 === 0) return end;
  }
  return text.length;
}
