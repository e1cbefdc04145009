import { Buffer, isAscii } from "node:buffer";
import { IS_BUN } from "../environment/runtime.ts";
import { HEADER_BYTES, readLength } from "../values/msgpack.ts";

/** Sizes in V8, in bytes: a property or array item, and the header of a string, of an object or array, and of a buffer. */
const SLOT = 8;
const STRING = 16;
const OBJECT = 56;
const BUFFER = 200;

/** Shorter strings are not checked for characters that make V8 use two bytes for each. */
const LONG_STRING = 64;

/** Shorter Buffers count as if they were on the heap, which spares small messages the bookkeeping. */
export const LONG_BUFFER = 4_096;

/** The part of a Buffer, typed array or `ArrayBuffer` that counts as lying outside the heap. */
export function bufferBytesOf({ byteLength }: { readonly byteLength: number }): number {
  return byteLength < LONG_BUFFER ? 0 : byteLength;
}

/** For shorter strings of a message, the check would be a large part of the time to decode them. */
const LONG_TEXT = 256;

/** V8 rejects a string with one byte for each character without reading it. */
const WIDE_CHARACTER = /[\u0100-\uffff]/;

/** What a string takes beyond its size in UTF-8. One emoji or typographic quote makes V8 use two bytes for every character. */
export function wideTextBytes(text: string): number {
  // Bun would read all of the string to reject it, and counts its bytes much faster.
  if (text.length < LONG_TEXT || (IS_BUN && Buffer.byteLength(text) === text.length)) return 0;
  if (!WIDE_CHARACTER.test(text)) return 0;
  return Math.max(0, 2 * text.length - Buffer.byteLength(text));
}

/** Estimates the heap size of an encoded value and its decoded form, which can be 60 times as large. Accepts malformed bytes. */
export function memoryOfEncoded(bytes: Uint8Array): number {
  let memory = BUFFER + OBJECT;
  for (let position = 0; position < bytes.length; memory += SLOT) {
    const token = bytes[position] as number;
    position += 1;
    if (token < 0x80 || token >= 0xe0 || token === 0xc1) continue;
    const head = token < 0xc0 ? 0 : (HEADER_BYTES[token - 0xc0] as number);
    if (position + head > bytes.length) return memory + bytes.length;
    const isBuffer = token >= 0xc4 && token <= 0xc6;
    if (token < 0xa0 || token >= 0xdc) memory += OBJECT;
    else if (token < 0xc0 || token >= 0xd9 || isBuffer) {
      const stated = head === 0 ? token & 0x1f : readLength(bytes, position, head);
      const length = Math.min(stated, bytes.length - position - head);
      const start = position + head;
      const isWide = !isBuffer && length >= LONG_STRING && !isAscii(bytes.subarray(start, start + length));
      memory += (isBuffer ? BUFFER : STRING) + (isWide ? 2 * length : length);
      position += length;
    } else if (head >= 4) memory += STRING;
    position += head;
  }
  return memory;
}

/**
 * Deeper objects are tracked to avoid counting them twice. Only metadata, which is nested deeper, has shared or cyclic
 * references.
 */
const PLAIN_DEPTH = 1;

/** Estimates the memory of an event, including everything that it references. */
export function memoryOfEvent(event: unknown): number {
  let seen: Set<object> | undefined;
  const measure = (value: unknown, depth: number): number => {
    if (typeof value === "string") return STRING + 2 * value.length;
    if (typeof value !== "object" || value === null) return 0;
    if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return BUFFER + value.byteLength;
    if (depth > PLAIN_DEPTH) {
      seen ??= new Set();
      if (seen.has(value)) return 0;
      seen.add(value);
    }
    if (value instanceof Error) return measureError(value).bytes;
    let memory = OBJECT;
    const parts = value instanceof Map || value instanceof Set ? value : Object.values(value);
    for (const part of parts) memory += SLOT + measure(part, depth + 1);
    return memory;
  };
  return measure(event, 0);
}

/** Objects with these prototypes have no private state that could be large. */
const TRANSPARENT: ReadonlySet<unknown> = new Set([
  null,
  ...[Object, Array, Map, Set, Date].map((type) => type.prototype),
]);

/**
 * Estimates the memory that a thrown value references, without calling its getters. The estimate is incomplete if it has stopped at
 * `maxBytes`, or has met something that can hide memory, such as a function or a `Response`.
 */
export function measureError(
  thrown: unknown,
  maxBytes = Number.POSITIVE_INFINITY,
): { bytes: number; isComplete: boolean } {
  const objects = new Set<object>();
  let bytes = 0;
  let isComplete = true;
  const add = (part: unknown): void => {
    bytes += SLOT;
    if (typeof part === "string") bytes += STRING + 2 * part.length;
    else if (typeof part === "function") isComplete = false;
    else if (typeof part === "object" && part !== null)
      objects.add(ArrayBuffer.isView(part) ? part.buffer : part);
  };
  add(thrown);
  try {
    for (const object of objects) {
      if (object instanceof ArrayBuffer) bytes += object.byteLength;
      else isComplete &&= object instanceof Error || TRANSPARENT.has(Object.getPrototypeOf(object));
      bytes += OBJECT;
      for (const part of partsOf(object)) {
        add(part);
        if (bytes > maxBytes) return { bytes, isComplete: false };
      }
    }
  } catch {
    // A proxy has thrown.
    isComplete = false;
  }
  return { bytes, isComplete: isComplete && bytes <= maxBytes };
}

function partsOf(object: object): Iterable<unknown> {
  if (Array.isArray(object) || object instanceof Map || object instanceof Set) return object;
  // An error's message, cause and nested errors are not enumerable.
  const keys =
    object instanceof Error ? Reflect.ownKeys(object).filter((key) => key !== "stack") : Object.keys(object);
  return keys.map((key) => {
    const property = Object.getOwnPropertyDescriptor(object, key);
    return property?.get ?? property?.value;
  });
}
