import { endOfString } from "../../../kernel/text/json.ts";
import type { ClientMessage } from "./messages.ts";

// What can be known of a client's frame before its payload is parsed, which is the costly part.

/** A frame from a client: text, or binary. */
export type Incoming = string | Uint8Array;
export type Header = Omit<ClientMessage, "payload">;

/** The items before the payload. */
const HEADER_ITEMS = 4;
const QUOTE = 0x22;
const COMMA = 0x2c;
const ZERO = 0x30;
const NINE = 0x39;
const COLON = 0x3a;
const BRACKET = 0x5b;
const END_BRACKET = 0x5d;
const BRACE = 0x7b;
const END_BRACE = 0x7d;
/** The depth of the fields of a payload, and more items and nested values than a call has down to there. */
const OUTLINE = { depth: 2, parts: 16 } as const;
/** Bytes in V8. A client chooses the keys, so each may need a hidden class of its own, or a sparse array if it is a number. */
const PARSED = { object: 128, array: 64, key: 96, numericKey: 232, item: 24 } as const;
/** One such character makes V8 use two bytes for each character of a string. */
const WIDE = /[\u0100-\uffff]|\\u/;

/** Returns the index of the comma before the payload, or -1. */
export function endOfHeader(text: string): number {
  // Not a regular expression, which overflows the stack on a string of some megabytes.
  for (let index = 0, items = 0; index < text.length; index += 1) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) index = endOfString(text, index);
    else if (code === COMMA && ++items === HEADER_ITEMS) return index;
  }
  return -1;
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

/** Estimates the most memory that a frame's payload takes once it is parsed, in bytes. */
export function payloadMemory(text: string): number {
  const payload = text.slice(endOfHeader(text) + 1);
  const hasWide = WIDE.test(payload);
  let bytes = payload.length;
  let endsInDigit = false;
  for (let index = 0; index < payload.length; index += 1) {
    const code = payload.charCodeAt(index);
    if (code === QUOTE) {
      const start = index;
      index = endOfString(payload, index);
      if (hasWide && WIDE.test(payload.slice(start, index))) bytes += index - start;
      const last = payload.charCodeAt(index - 1);
      endsInDigit = last >= ZERO && last <= NINE;
    } else if (code === COMMA) bytes += PARSED.item;
    else if (code === COLON) bytes += endsInDigit ? PARSED.numericKey : PARSED.key;
    else if (code === BRACKET) bytes += PARSED.array;
    else if (code === BRACE) bytes += PARSED.object;
  }
  return bytes;
}

/** Reads the text, because to list the values of a large parsed object takes longer than to parse it. */
export function nestsAtMost(text: string, maxDepth: number): boolean {
  for (let index = 0, depth = 0; index < text.length; index += 1) {
    const code = text.charCodeAt(index);
    if (code < BRACKET) {
      if (code === QUOTE) index = endOfString(text, index);
    } else if (code === END_BRACKET || code === END_BRACE) depth -= 1;
    else if ((code === BRACKET || code === BRACE) && ++depth > maxDepth) return false;
  }
  return true;
}

/** Decodes a payload with null in place of its nested values. Returns undefined if it is malformed or has many fields. */
export function decodeOutline(text: string): unknown {
  let [outline, from, depth, parts] = ["", 0, 0, 0];
  for (let index = 0; index < text.length; index += 1) {
    const code = text.charCodeAt(index);
    if (code === QUOTE) index = endOfString(text, index);
    else if (code === BRACKET || code === BRACE) {
      if (depth++ !== OUTLINE.depth) continue;
      outline += `${text.slice(from, index)}null`;
      parts += 1;
    } else if (code === END_BRACKET || code === END_BRACE) {
      if (--depth === OUTLINE.depth) from = index + 1;
    } else if (code === COMMA && depth <= OUTLINE.depth) parts += 1;
    if (parts > OUTLINE.parts) return undefined;
  }
  try {
    return depth === 0 ? JSON.parse(outline + text.slice(from))[HEADER_ITEMS] : undefined;
  } catch {
    return undefined;
  }
}
